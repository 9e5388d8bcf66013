#include "net/http/http_text.h"

#include <zlib.h>

#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_split.h"

#include "base/common/check.h"
#include "base/common/status.h"
#include "base/common/time_text.h"

namespace mainstay::net {

std::string HttpDate(WallTime time) {
  return FormatWallTime("%a, %d %b %Y %H:%M:%S GMT", time);
}

bool AcceptsGzip(std::string_view accept_encoding) {
  for (const absl::string_view item : absl::StrSplit(ToAbsl(accept_encoding), ',')) {
    const std::pair<absl::string_view, absl::string_view> parts = absl::StrSplit(item, ';');
    if (absl::EqualsIgnoreCase(absl::StripAsciiWhitespace(parts.first), "gzip")) {
      // gzip is allowed unless its weight is zero, as in "gzip;q=0" or "gzip;q=0.0".
      return parts.second.empty() ||
             parts.second.find_first_of("123456789") != absl::string_view::npos;
    }
  }
  return false;
}

std::string GzipCompress(std::string_view text) {
  constexpr int kGzipWindow = 15 + 16;
  z_stream z{};
  MS_CHECK(deflateInit2(&z, Z_DEFAULT_COMPRESSION, Z_DEFLATED, kGzipWindow, 8,
                        Z_DEFAULT_STRATEGY) == Z_OK);
  std::string out(deflateBound(&z, text.size()), '\0');
  z.next_in = reinterpret_cast<Bytef*>(const_cast<char*>(text.data()));
  z.avail_in = static_cast<uInt>(text.size());
  z.next_out = reinterpret_cast<Bytef*>(out.data());
  z.avail_out = static_cast<uInt>(out.size());
  MS_CHECK(deflate(&z, Z_FINISH) == Z_STREAM_END);
  out.resize(z.total_out);
  deflateEnd(&z);
  return out;
}

}  // namespace mainstay::net
