#include "base/x509/parse.h"

#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/x509.h>

#include <algorithm>
#include <bit>
#include <chrono>
#include <string_view>

#include "absl/strings/ascii.h"
#include "fmt/format.h"

#include "base/common/utf8.h"
#include "base/x509/der.h"
#include "base/x509/extensions.h"
#include "base/x509/syntax.h"

namespace mainstay::x509 {
namespace {

constexpr std::string_view kDerNull("\x05\x00", 2);

// Converts an ASN.1 BMPString (big-endian UCS-2) to UTF-8. Like Go, it drops one trailing zero
// character and rejects surrogates and noncharacters.
std::optional<std::string> DecodeBmp(std::string_view bytes) {
  if (bytes.size() % 2 != 0) {
    return std::nullopt;
  }
  if (bytes.ends_with(std::string_view("\0\0", 2))) {
    bytes.remove_suffix(2);
  }
  std::string out;
  for (size_t i = 0; i < bytes.size(); i += 2) {
    const uint32_t c = 256U * static_cast<uint8_t>(bytes[i]) + static_cast<uint8_t>(bytes[i + 1]);
    if (c >= 0xfffe || (c >= 0xfdd0 && c <= 0xfdef) || (c >= 0xd800 && c <= 0xdfff)) {
      return std::nullopt;
    }
    AppendUtf8(&out, c);
  }
  return out;
}

std::optional<std::string> DecodeAttribute(const DerReader& value) {
  const std::string_view bytes = value.rest();
  const auto if_valid = [bytes](bool valid) {
    return valid ? std::optional<std::string>(bytes) : std::nullopt;
  };
  switch (value.tag()) {
    case V_ASN1_UTF8STRING:
      return if_valid(ValidUtf8(bytes));
    case V_ASN1_PRINTABLESTRING:
      return if_valid(HasOnlyAlnumAnd(bytes, " '()+,-./:=?*&"));
    case V_ASN1_IA5STRING:
      return if_valid(std::ranges::all_of(bytes, absl::ascii_isascii));
    case V_ASN1_NUMERICSTRING:
      return if_valid(bytes.find_first_not_of("0123456789 ") == std::string_view::npos);
    case V_ASN1_BMPSTRING:
      return DecodeBmp(bytes);
    case V_ASN1_T61STRING: {  // Like Go, decode a T61String as Latin-1.
      std::string out;
      for (const char c : bytes) {
        AppendUtf8(&out, static_cast<uint8_t>(c));
      }
      return out;
    }
    default:
      return std::nullopt;
  }
}

// Checks a distinguished name, and returns its last common name.
std::string ReadCommonName(DerReader name) {
  std::string common_name;
  while (name.More()) {
    for (DerReader set = name.Read(DerReader::kSet); set.More();) {
      DerReader attribute = set.Read(DerReader::kSequence);
      const int type = NidOf(attribute.ReadOid());
      const std::optional<std::string> text = DecodeAttribute(attribute.Read());
      name.Require(text.has_value());
      if (text && type == NID_commonName) {
        common_name = *text;
      }
    }
  }
  return common_name;
}

// Reads a UTCTime or a GeneralizedTime, and returns it in seconds since the Unix epoch.
int64_t ReadTime(DerReader& in) {
  const bool short_form = in.NextIs(V_ASN1_UTCTIME);
  std::string_view text = in.Read(short_form ? V_ASN1_UTCTIME : V_ASN1_GENERALIZEDTIME).rest();
  const auto two_digits = [&](int max) {
    const std::string_view digits = text.substr(0, 2);
    text.remove_prefix(digits.size());
    const bool valid = digits.size() == 2 && std::ranges::all_of(digits, absl::ascii_isdigit);
    const int number = valid ? (digits[0] - '0') * 10 + (digits[1] - '0') : 0;
    in.Require(valid && number <= max);
    return number;
  };
  int year = two_digits(99);
  year = short_form ? year + (year < 50 ? 2000 : 1900) : year * 100 + two_digits(99);
  const int month = two_digits(12);
  const std::chrono::year_month_day date = std::chrono::year(year) / month / two_digits(31);
  in.Require(date.ok());
  std::chrono::seconds time = std::chrono::hours(two_digits(23));
  time += std::chrono::minutes(two_digits(59));
  if (!short_form || text.find_first_of("Z+-") != 0) {  // A UTCTime may omit the seconds.
    time += std::chrono::seconds(two_digits(59));
  }
  if (text != "Z") {
    const bool east = text.starts_with('+');
    in.Require(east || text.starts_with('-'));
    text.remove_prefix(text.empty() ? 0 : 1);
    std::chrono::seconds offset = std::chrono::hours(two_digits(24));
    offset += std::chrono::minutes(two_digits(59));
    in.Require(text.empty() && offset.count() != 0);
    time += east ? -offset : offset;
  }
  return date.ok() ? (std::chrono::sys_days(date) + time).time_since_epoch().count() : 0;
}

struct Algorithm {
  int nid;
  std::string_view parameters;  // In DER, or empty.
};

Algorithm ReadAlgorithm(DerReader fields) {
  const int nid = NidOf(fields.ReadOid());
  return {nid, fields.More() ? fields.Read().element() : std::string_view()};
}

// Go accepts RSA-PSS only with a SHA-2 digest that the mask uses too, and a salt of the same size.
SignatureScheme PssScheme(std::string_view parameters) {
  bool failed = false;
  DerReader fields = DerReader(parameters, &failed).Read(DerReader::kSequence);
  const auto read_digest = [](DerReader in) {
    const Algorithm digest = ReadAlgorithm(in.Read(DerReader::kSequence));
    in.Require(digest.parameters.empty() || digest.parameters == kDerNull);
    return digest.nid;
  };
  const int nid = read_digest(fields.Read(DerReader::NestedField(0)));
  const Algorithm mask =
      ReadAlgorithm(fields.Read(DerReader::NestedField(1)).Read(DerReader::kSequence));
  fields.Require(mask.nid == NID_mgf1 && read_digest(fields.Nested(mask.parameters)) == nid);
  const int64_t salt_bytes = fields.Read(DerReader::NestedField(2)).ReadInteger();
  if (fields.NextIs(DerReader::NestedField(3))) {
    fields.Require(fields.Read().ReadInteger() == 1);
  }
  for (const EVP_MD* digest : {EVP_sha256(), EVP_sha384(), EVP_sha512()}) {
    if (!failed && EVP_MD_get_type(digest) == nid && EVP_MD_get_size(digest) == salt_bytes) {
      return {KeyType::kRsa, digest, /*pss=*/true};
    }
  }
  return {};
}

SignatureScheme SchemeOf(const Algorithm& algorithm) {
  switch (algorithm.nid) {
    case NID_sha256WithRSAEncryption:
      return {KeyType::kRsa, EVP_sha256()};
    case NID_sha384WithRSAEncryption:
      return {KeyType::kRsa, EVP_sha384()};
    case NID_sha512WithRSAEncryption:
      return {KeyType::kRsa, EVP_sha512()};
    case NID_rsassaPss:
      return PssScheme(algorithm.parameters);
    case NID_ecdsa_with_SHA256:
      return {KeyType::kEcdsa, EVP_sha256()};
    case NID_ecdsa_with_SHA384:
      return {KeyType::kEcdsa, EVP_sha384()};
    case NID_ecdsa_with_SHA512:
      return {KeyType::kEcdsa, EVP_sha512()};
    case NID_ED25519:
      return {algorithm.parameters.empty() ? KeyType::kEd25519 : KeyType::kOther};
    default:
      return {};
  }
}

bool IsNegative(std::string_view integer) {
  return !integer.empty() && static_cast<uint8_t>(integer[0]) >= 0x80;
}

std::string_view ReadPositive(DerReader& in) {
  const std::string_view integer = in.ReadBigInteger();
  in.Require(!IsNegative(integer) && integer.find_first_not_of('\0') != std::string_view::npos);
  return integer;
}

void ReadRsaKey(DerReader numbers, Fields& out) {
  constexpr size_t kBitsMin = 1024;
  const std::string_view modulus = ReadPositive(numbers);
  const int64_t exponent = numbers.ReadInteger();
  numbers.Require(exponent > 0);
  out.key_type = KeyType::kRsa;
  if (!modulus.empty()) {
    out.rsa_bits = 8 * modulus.size() -
                   static_cast<size_t>(std::countl_zero(static_cast<uint8_t>(modulus[0])));
    const bool usable_exponent = exponent > 1 && exponent <= INT32_MAX && exponent % 2 == 1;
    out.key_is_usable = out.rsa_bits >= kBitsMin && (modulus.back() & 1) == 1 && usable_exponent;
  }
}

// A key of an unknown type is no error, but a known type with unknown parameters is.
void ReadPublicKey(DerReader info, Fields& out) {
  out.public_key = info.element();
  const Algorithm algorithm = ReadAlgorithm(info.Read(DerReader::kSequence));
  DerReader parameters = info.Nested(algorithm.parameters);
  DerReader key = info.Nested(info.ReadBits(/*whole_bytes=*/true));
  if (algorithm.nid == NID_rsaEncryption) {
    info.Require(algorithm.parameters == kDerNull);
    ReadRsaKey(key.Read(DerReader::kSequence), out);
  } else if (algorithm.nid == NID_X9_62_id_ecPublicKey) {
    constexpr int kCurves[] = {NID_secp224r1, NID_X9_62_prime256v1, NID_secp384r1, NID_secp521r1};
    constexpr uint8_t kUncompressedPoint = 4;
    info.Require(std::ranges::count(kCurves, NidOf(parameters.ReadOid())) == 1);
    // OpenSSL has no key if the point is not on the curve.
    info.Require(key.NextIs(kUncompressedPoint) && X509_get0_pubkey(out.certificate) != nullptr);
    ERR_clear_error();
    out.key_type = KeyType::kEcdsa;
    out.key_is_usable = true;
  } else if (algorithm.nid == NID_ED25519) {
    info.Require(algorithm.parameters.empty() && key.rest().size() == 32);
    out.key_type = KeyType::kEd25519;
    out.key_is_usable = true;
  } else if (algorithm.nid == NID_dsa) {
    DerReader group = parameters.Read(DerReader::kSequence);
    for (DerReader* number : {&key, &group, &group, &group}) {
      ReadPositive(*number);
    }
  }
}

// OpenSSL keeps the signed part of a certificate as it has received it.
std::string EncodingOf(const X509& certificate) {
  std::string out(static_cast<size_t>(std::max(i2d_X509(&certificate, nullptr), 0)), '\0');
  auto* at = reinterpret_cast<unsigned char*>(out.data());
  return !out.empty() && i2d_X509(&certificate, &at) > 0 ? out : std::string();
}

}  // namespace

StatusOr<Fields> Parse(const X509& certificate) {
  bool failed = false;
  const auto check = [&failed](std::string_view problem) {
    return failed ? InvalidArgument(fmt::format("x509: {}", problem)) : absl::OkStatus();
  };
  Fields out;
  out.certificate = &certificate;
  const std::string bytes = EncodingOf(certificate);
  DerReader envelope = DerReader(bytes, &failed).Read(DerReader::kSequence);
  DerReader body = envelope.Read(DerReader::kSequence);
  out.signed_bytes = body.element();
  const DerReader algorithm = envelope.Read(DerReader::kSequence);
  out.scheme = SchemeOf(ReadAlgorithm(algorithm));
  out.signature = envelope.ReadBits(/*whole_bytes=*/false);
  const int64_t version = body.NextIs(DerReader::NestedField(0)) ? body.Read().ReadInteger() : 0;
  body.Require(version >= 0 && version <= X509_VERSION_3);
  const std::string_view serial = body.ReadBigInteger();
  MS_RETURN_IF_ERROR(check("malformed certificate"));
  out.version = version + 1;
  body.Require(!IsNegative(serial));
  MS_RETURN_IF_ERROR(check("negative serial number"));
  body.Require(body.Read().element() == algorithm.element());
  MS_RETURN_IF_ERROR(check("inner and outer signature algorithm identifiers don't match"));

  const DerReader issuer = body.Read(DerReader::kSequence);
  DerReader validity = body.Read(DerReader::kSequence);
  const DerReader subject = body.Read(DerReader::kSequence);
  out.issuer = issuer.element();
  out.subject = subject.element();
  ReadCommonName(issuer);
  out.common_name = ReadCommonName(subject);
  MS_RETURN_IF_ERROR(check("invalid RDNSequence: the subject or the issuer is malformed"));
  out.valid = {ReadTime(validity), ReadTime(validity)};
  MS_RETURN_IF_ERROR(check("malformed validity"));
  ReadPublicKey(body.Read(DerReader::kSequence), out);
  MS_RETURN_IF_ERROR(check("malformed public key, or unsupported elliptic curve"));

  if (out.version >= 2) {  // Skip the unique IDs of the issuer and the subject.
    body.ReadOptional(DerReader::Field(1));
    body.ReadOptional(DerReader::Field(2));
  }
  if (out.version == 3 && body.NextIs(DerReader::NestedField(3))) {
    MS_RETURN_IF_ERROR(ReadExtensions(body.Read().Read(DerReader::kSequence).rest(), out));
  }
  MS_RETURN_IF_ERROR(check("malformed extensions"));
  return out;
}

}  // namespace mainstay::x509
