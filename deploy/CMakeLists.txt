# Defines the files that `cmake --install` installs, and the single binary that goes into the archive
# and the image. See docs/operations/install.md.
include(GNUInstallDirs)
set(programs mainstay mainstayctl mainstayutl mainstay-proxy)
add_custom_target(programs DEPENDS ${programs})

install(TARGETS ${programs})
foreach(program ${programs})
  install(CODE "execute_process(COMMAND_ERROR_IS_FATAL ANY COMMAND \"${CMAKE_SOURCE_DIR}/tools/cmake/write_manual\"
    \"\$ENV{DESTDIR}\${CMAKE_INSTALL_PREFIX}/share\" ${CMAKE_CROSSCOMPILING_EMULATOR} \"$<TARGET_FILE:${program}>\")")
endforeach()
# The unit contains the installation prefix, which is not known until install time.
install(CODE "file(READ \"${CMAKE_CURRENT_SOURCE_DIR}/systemd/mainstay.service\" unit)
  string(REPLACE /usr/ \"\${CMAKE_INSTALL_PREFIX}/\" unit \"\${unit}\")
  file(WRITE \"\$ENV{DESTDIR}\${CMAKE_INSTALL_PREFIX}/lib/systemd/system/mainstay.service\" \"\${unit}\")")
install(FILES systemd/mainstay.sysusers DESTINATION lib/sysusers.d RENAME mainstay.conf)
install(DIRECTORY ${CMAKE_SOURCE_DIR}/docs/ TYPE DOC)
install(DIRECTORY compose kubernetes monitoring systemd DESTINATION ${CMAKE_INSTALL_DOCDIR}/examples USE_SOURCE_PERMISSIONS)

# Links all four commands into one binary, reusing their object files. Each main() is renamed to
# <command>_main, and portable/main.cc chooses which of them to call.
add_executable(mainstay-portable EXCLUDE_FROM_ALL portable/main.cc portable/header_libraries.cc)
foreach(program ${programs})
  string(MAKE_C_IDENTIFIER ${program}_main entry)
  add_custom_command(OUTPUT ${entry}.o DEPENDS ${program} COMMAND_EXPAND_LISTS
    COMMAND ${CMAKE_LINKER} -r $<TARGET_OBJECTS:${program}> -o ${entry}.o
    COMMAND ${CMAKE_OBJCOPY} --redefine-sym main=${entry} ${entry}.o)
  target_sources(mainstay-portable PRIVATE ${CMAKE_CURRENT_BINARY_DIR}/${entry}.o)
  get_target_property(libraries ${program} LINK_LIBRARIES)
  target_link_libraries(mainstay-portable PRIVATE ${libraries})
endforeach()
set_target_properties(mainstay-portable PROPERTIES CXX_LINKER_LAUNCHER ${CMAKE_CURRENT_SOURCE_DIR}/portable/link
  LINK_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/portable/link)
