# Generates C++ code from the .proto files. ms_proto contains the message classes. ms_proto_grpc
# contains the gRPC client stubs, which the command line tools, the client library and the tests use.
# Include a generated header as "proto/<directory>/<name>.pb.h".
set(message_files
  authpb/auth.proto etcdserverpb/etcdserver.proto etcdserverpb/raft_internal.proto etcdserverpb/rpc.proto
  grpc/health/v1/health.proto grpc/reflection/v1/reflection.proto grpc/reflection/v1alpha/reflection.proto
  leasepb/lease.proto mainstay/peer.proto membershippb/membership.proto
  mvccpb/kv.proto otlppb/trace.proto pprofpb/profile.proto raftpb/raft.proto snappb/snap.proto
  v3electionpb/v3election.proto v3lockpb/v3lock.proto versionpb/version.proto walpb/record.proto)
# The service mainstay.Admin has a library of its own, ms_proto_admin. It has no generated stubs,
# because client::AdminClient calls its methods by name.
set(admin_files
  mainstay/admin.proto
  mainstay/backup.proto
  mainstay/clients.proto
  mainstay/common.proto
  mainstay/diagnostics.proto
  mainstay/history.proto
  mainstay/quota.proto
  mainstay/status.proto
  mainstay/usage.proto)
set(service_files etcdserverpb/rpc.proto
  grpc/health/v1/health.proto v3electionpb/v3election.proto v3lockpb/v3lock.proto)

find_program(PROTOC protoc REQUIRED)
set(out ${CMAKE_BINARY_DIR}/generated)
file(MAKE_DIRECTORY ${out})

# Defines the static library `target` with the message classes of the given .proto files.
function(mainstay_proto_library target)
  add_library(${target} STATIC)
  foreach(file ${ARGN})
    string(REGEX REPLACE "\\.proto$" "" stem ${file})
    add_custom_command(
      OUTPUT ${out}/proto/${stem}.pb.cc ${out}/proto/${stem}.pb.h
      COMMAND ${PROTOC} --proto_path=${CMAKE_SOURCE_DIR} --cpp_out=${out} proto/${file}
      WORKING_DIRECTORY ${CMAKE_SOURCE_DIR}
      DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/${file})
    target_sources(${target} PRIVATE ${out}/proto/${stem}.pb.cc)
    file(STRINGS ${file} has_no_descriptor REGEX "^option optimize_for = LITE_RUNTIME")
    if(has_no_descriptor)
      continue()
    endif()
    # Services and messages are also looked up by name. Without unity mode, the linker would drop each
    # file that no code refers to. protoc derives this symbol from the path, with hexadecimal escapes.
    string(REPLACE _ _5f symbol proto/${stem})
    string(REPLACE / _2f symbol ${symbol})
    target_link_options(${target} INTERFACE
      "$<BUILD_INTERFACE:LINKER:--require-defined=descriptor_table_${symbol}_2eproto>")
  endforeach()
  # protoc defines two static arrays with the same names in every generated file. These macros give the
  # arrays a per-file suffix, so that they do not collide in a unity build.
  set_target_properties(${target} PROPERTIES UNITY_BUILD_UNIQUE_ID MS_FILE_ID UNITY_BUILD_CODE_BEFORE_INCLUDE [[
#include <google/protobuf/generated_message_reflection.h>
#define MS_PASTE(name, id) name##id
#define MS_SUFFIXED(name, id) MS_PASTE(name, id)
#define schemas MS_SUFFIXED(schemas, MS_FILE_ID)
#define file_default_instances MS_SUFFIXED(file_default_instances, MS_FILE_ID)]])
  # Later versions have further such names, which change from release to release.
  if(Protobuf_VERSION VERSION_GREATER_EQUAL 3.22)
    set_target_properties(${target} PROPERTIES UNITY_BUILD OFF)
  endif()
  target_include_directories(${target} SYSTEM PUBLIC $<BUILD_INTERFACE:${out}>)
  target_link_libraries(${target} PUBLIC protobuf::libprotobuf)
  mainstay_choose_optimization(${target})
endfunction()
mainstay_proto_library(ms_proto ${message_files})
mainstay_proto_library(ms_proto_admin ${admin_files})

if(NOT MAINSTAY_TOOLS)
  return()
endif()
find_program(GRPC_CPP_PLUGIN grpc_cpp_plugin REQUIRED)
set(service_sources)
foreach(file ${service_files})
  string(REGEX REPLACE "\\.proto$" "" stem ${file})
  add_custom_command(
    OUTPUT ${out}/proto/${stem}.grpc.pb.cc ${out}/proto/${stem}.grpc.pb.h
    COMMAND ${PROTOC} --proto_path=${CMAKE_SOURCE_DIR} --grpc_out=${out}
            --plugin=protoc-gen-grpc=${GRPC_CPP_PLUGIN} proto/${file}
    WORKING_DIRECTORY ${CMAKE_SOURCE_DIR}
    DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/${file})
  list(APPEND service_sources ${out}/proto/${stem}.grpc.pb.cc)
endforeach()
find_package(gRPC CONFIG REQUIRED)
list(POP_FRONT service_sources etcd_stubs)
add_library(ms_proto_grpc STATIC ${etcd_stubs})
target_link_libraries(ms_proto_grpc PUBLIC ms_proto gRPC::grpc++)
mainstay_choose_optimization(ms_proto_grpc)
# The stubs for the Health, Election and Lock services are separate because only tests use them.
add_library(ms_proto_grpc_extra STATIC ${service_sources})
target_link_libraries(ms_proto_grpc_extra PUBLIC ms_proto_grpc)
