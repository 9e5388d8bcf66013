#include "base/profile/symbols.h"

#include <elf.h>
#include <link.h>
#include <unistd.h>

#include <algorithm>
#include <climits>
#include <cstring>
#include <fstream>
#include <span>

namespace mainstay::profile {
namespace {

// This link refers to the running binary, even after an upgrade has replaced the file on disk.
constexpr char kOwnProgram[] = "/proc/self/exe";
constexpr uint64_t kElfTableBytesMax = 256 << 20;

std::string ProgramPath() {
  char path[PATH_MAX];
  const ssize_t size = ::readlink(kOwnProgram, path, sizeof path);
  return size > 0 ? std::string(path, static_cast<size_t>(size)) : "mainstay";
}

int AddCodeSegments(dl_phdr_info* object, size_t, void* into) {
  const bool is_program = object->dlpi_name[0] == '\0';
  for (const Elf64_Phdr& header : std::span(object->dlpi_phdr, object->dlpi_phnum)) {
    if (header.p_type == PT_LOAD && (header.p_flags & PF_X) != 0) {
      const uintptr_t begin = object->dlpi_addr + header.p_vaddr;
      static_cast<std::vector<CodeSegment>*>(into)->push_back(
          {is_program ? ProgramPath() : object->dlpi_name, is_program, object->dlpi_addr, begin,
           begin + header.p_memsz, header.p_offset});
    }
  }
  return 0;
}

// Reads an array of `bytes` bytes at `offset`. Returns an empty vector if the array is too large or
// cannot be read completely.
template <class Element>
std::vector<Element> ReadElfTable(std::ifstream& file, uint64_t offset, uint64_t bytes) {
  std::vector<Element> elements(bytes <= kElfTableBytesMax ? bytes / sizeof(Element) : 0);
  file.seekg(static_cast<std::streamoff>(offset));
  if (!file.read(reinterpret_cast<char*>(elements.data()),
                 static_cast<std::streamsize>(elements.size() * sizeof(Element)))) {
    elements.clear();
  }
  return elements;
}

// Fills in the function name for each address in `*names`. Reads the ELF symbol tables of the
// binary or shared library that `segment` was loaded from. absl::Symbolize() is not used, because
// it would scan the tables once per address instead of once in total.
void NameFromSymbolTables(const CodeSegment& segment, FunctionNames* names) {
  std::ifstream file(segment.is_program ? kOwnProgram : segment.path, std::ios::binary);
  const auto head = ReadElfTable<Elf64_Ehdr>(file, 0, sizeof(Elf64_Ehdr));
  if (head.empty() || std::memcmp(head[0].e_ident, ELFMAG, SELFMAG) != 0) {
    return;
  }
  const auto sections =
      ReadElfTable<Elf64_Shdr>(file, head[0].e_shoff, head[0].e_shnum * sizeof(Elf64_Shdr));
  for (const Elf64_Shdr& table : sections) {
    if ((table.sh_type != SHT_SYMTAB && table.sh_type != SHT_DYNSYM) ||
        table.sh_link >= sections.size()) {
      continue;
    }
    const Elf64_Shdr& strings = sections[table.sh_link];
    const auto text = ReadElfTable<char>(file, strings.sh_offset, strings.sh_size);
    if (text.empty() || text.back() != '\0') {
      continue;
    }
    for (const Elf64_Sym& symbol : ReadElfTable<Elf64_Sym>(file, table.sh_offset, table.sh_size)) {
      const uintptr_t begin = segment.load_bias + symbol.st_value;
      const uintptr_t end = std::min(begin + symbol.st_size, segment.end);
      if (ELF64_ST_TYPE(symbol.st_info) != STT_FUNC || symbol.st_name >= text.size() ||
          begin < segment.begin) {
        continue;
      }
      for (auto it = names->lower_bound(begin); it != names->end() && it->first < end; ++it) {
        it->second = &text[symbol.st_name];
      }
    }
  }
}

}  // namespace

std::vector<CodeSegment> LoadedCode() {
  std::vector<CodeSegment> segments;
  ::dl_iterate_phdr(AddCodeSegments, &segments);
  return segments;
}

void NameFunctions(const CodeSegment& segment, FunctionNames* names) {
  const auto first = names->lower_bound(segment.begin), end = names->lower_bound(segment.end);
  for (auto it = first; it != end; ++it) {
    it->second = "[" + segment.path.substr(segment.path.rfind('/') + 1) + "]";
  }
  if (first != end) {
    NameFromSymbolTables(segment, names);
  }
}

}  // namespace mainstay::profile
