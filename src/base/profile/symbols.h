// Maps code addresses of this process to function names, using the ELF symbol tables of the binary
// and its shared libraries.
//
// Threads     All functions are thread-safe. NameFunctions() reads from disk.
// Errors      An address without a symbol is named after its file, as in "[libc.so.6]".
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

namespace mainstay::profile {

// An executable segment of the binary or of a shared library, as mapped in memory.
struct CodeSegment {
  std::string path;
  bool is_program = false;
  uintptr_t load_bias = 0;  // The offset that the loader added to the addresses in the file.
  uintptr_t begin = 0, end = 0;
  uint64_t file_offset = 0;
};
// Returns all executable segments of this process, starting with those of the main binary.
std::vector<CodeSegment> LoadedCode();

using FunctionNames = std::map<uintptr_t, std::string>;
// For each address in `*names` that lies in `segment`, stores the mangled name of its function.
void NameFunctions(const CodeSegment& segment, FunctionNames* names);

}  // namespace mainstay::profile
