# Writes OUTPUT from VERSION and the commit of the tree SOURCE. A file that is already right keeps its date.
set(commit "")
# Without this test, git would report the commit of a repository that merely contains the tree.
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
