// Gives access to the files of the console's web page, which the build embeds in the binary. They
// are the files in src/cmd/ctl/console/page, and Chart.js. embed_files.cmake writes the definition.
#pragma once

#include <span>
#include <string_view>

namespace mainstay::cmd {

struct ConsoleFile {
  std::string_view name;  // For example "index.html".
  std::string_view content_type;
  std::string_view content;
};

// Returns all embedded files. They have static storage duration.
std::span<const ConsoleFile> ConsoleFiles();

}  // namespace mainstay::cmd
