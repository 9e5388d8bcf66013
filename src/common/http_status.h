// The HTTP status codes of calls between members (RFC 9110, section 15).
#pragma once

namespace mainstay {

inline constexpr int kHttpOk = 200;
inline constexpr int kHttpAccepted = 202;
inline constexpr int kHttpBadRequest = 400;
inline constexpr int kHttpNotFound = 404;
inline constexpr int kHttpMethodNotAllowed = 405;
inline constexpr int kHttpRequestTimeout = 408;
inline constexpr int kHttpPreconditionFailed = 412;
inline constexpr int kHttpTooLarge = 413;
inline constexpr int kHttpInternalError = 500;
inline constexpr int kHttpUnavailable = 503;

}  // namespace mainstay
