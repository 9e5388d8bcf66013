# Generates the C++ file OUTPUT, which defines the release VERSION and the Git commit of the source
# tree SOURCE. An up-to-date file is not rewritten, so it is not recompiled.
set(commit "")
# Only run git if the source tree is itself a checkout. Otherwise git could report the commit of an
# enclosing repository.
if(EXISTS ${SOURCE}/.git)
  execute_process(COMMAND git -C ${SOURCE} describe --always --dirty --abbrev=12 --exclude=*
    OUTPUT_VARIABLE commit OUTPUT_STRIP_TRAILING_WHITESPACE)
endif()
if(commit STREQUAL "")
  set(commit unknown)
endif()
file(CONFIGURE OUTPUT ${OUTPUT} CONTENT [[
#include "base/release/release.h"
const char mainstay::release::kVersion[] = "${VERSION}";
const char mainstay::release::kCommit[] = "${commit}";
]])
