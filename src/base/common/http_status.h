// HTTP status codes (RFC 9110, section 15).
#pragma once

namespace mainstay {

inline constexpr int kHttpSwitchingProtocols = 101;
inline constexpr int kHttpOk = 200;
inline constexpr int kHttpAccepted = 202;
inline constexpr int kHttpNoContent = 204;
inline constexpr int kHttpBadRequest = 400;
inline constexpr int kHttpUnauthorized = 401;
inline constexpr int kHttpForbidden = 403;
inline constexpr int kHttpNotFound = 404;
inline constexpr int kHttpMethodNotAllowed = 405;
inline constexpr int kHttpRequestTimeout = 408;
inline constexpr int kHttpConflict = 409;
inline constexpr int kHttpGone = 410;
inline constexpr int kHttpPreconditionFailed = 412;
inline constexpr int kHttpTooLarge = 413;
inline constexpr int kHttpUnsupportedMediaType = 415;
inline constexpr int kHttpMisdirected = 421;
inline constexpr int kHttpTooManyRequests = 429;
inline constexpr int kHttpHeadersTooLarge = 431;
inline constexpr int kHttpClientClosedRequest = 499;
inline constexpr int kHttpInternalError = 500;
inline constexpr int kHttpNotImplemented = 501;
inline constexpr int kHttpUnavailable = 503;
inline constexpr int kHttpGatewayTimeout = 504;
inline constexpr int kHttpVersionNotSupported = 505;

}  // namespace mainstay
