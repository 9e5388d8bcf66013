// Reads the extensions of a certificate. This is a part of Parse() in base/x509/parse.h.
#pragma once

#include <string_view>

#include "base/common/status.h"
#include "base/x509/parse.h"

namespace mainstay::x509 {

// Adds the contents of `list`, a sequence of extensions without its header, to `out`. Returns
// InvalidArgument if an extension is repeated, or if Go knows it and finds it malformed.
Status ReadExtensions(std::string_view list, Fields& out);

// Returns the NID by which OpenSSL knows the encoded OID, or NID_undef.
int NidOf(std::string_view oid);

}  // namespace mainstay::x509
