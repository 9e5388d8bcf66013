// Finds the functions that contain addresses of this process, in the symbol tables of its files.
//
// Threads  Any. NameFunctions() reads a file.
// Errors   An address without a symbol is named after its file, as in "[libc.so.6]".
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

namespace mainstay::profile {

struct CodeSegment {
  std::string path;
  bool is_program = false;
  uintptr_t load_bias = 0;  // what the loader added to the addresses in the file
  uintptr_t begin = 0, end = 0;
  uint64_t file_offset = 0;
};
// The program comes first.
std::vector<CodeSegment> LoadedCode();

using FunctionNames = std::map<uintptr_t, std::string>;
// Gives a mangled name to each address of `names` that lies in the segment.
void NameFunctions(const CodeSegment& segment, FunctionNames* names);

}  // namespace mainstay::profile
