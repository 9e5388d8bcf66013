#include "tests/bench/kubeload/random.h"

#include <cstring>
#include <iterator>
#include <sstream>
#include <vector>

namespace mainstay::bench {
namespace {

constexpr const char* kVocabulary =
    "access account adapter address admin agent aggregate alert allow analytics api archive asset "
    "async audit auth backend backoff backup balance base batch billing blob booking bootstrap "
    "breaker bridge broker bucket budget buffer build bundle burst cache calendar campaign canary "
    "capacity capture cart catalog cert channel chat checkout chunk circuit claim cleanup client "
    "cloud cluster codec collector comment commit compress concurrency config connect console "
    "consumer content context control cookie core coupon credential cron currency cursor customer "
    "dashboard data database deadline debug default delay delivery deploy device digest directory "
    "discovery dispatch document domain download drain driver edge elastic email enabled encoder "
    "endpoint engine error event exchange executor experiment expiry export external factor "
    "failover fallback feature feed fetch file filter flag fleet flush forecast format fraud "
    "frontend gateway geo grace graph group grpc handler header health heap history hook host http "
    "identity idle image import index ingest ingress insight instance internal interval inventory "
    "invoice issuer job journal kafka keepalive key label lag latency layer ledger legacy level "
    "license limit listener loader locale lock log lookup loyalty manager mapper market master max "
    "media member memory merchant mesh message metadata metrics migration min mirror mobile mode "
    "model monitor mysql network notify oauth offer offset operator order origin outbox override "
    "page parser partition partner password path payment payout period pipeline planner platform "
    "plugin policy poll pool port portal postgres prefix preview pricing primary private producer "
    "product profile project promo protocol provider proxy public publish push query queue quota "
    "ranking rate reader realtime receipt recommend redis refresh refund region registry relay "
    "release remote render replica report request reserve resolver retention retry review risk "
    "role rollout root router rule runner runtime sample sandbox scanner schedule schema scope "
    "score search secret segment sender server service session settle shadow shard shipping "
    "signing sink size snapshot socket source stage static stats storage store strategy stream "
    "subscription supplier support sync system table target task tax telemetry template tenant "
    "thread threshold throttle ticket tier timeout tls token topic trace tracking traffic transfer "
    "trust ttl upload upstream url usage user validator vault vendor version video wallet "
    "warehouse warmup web webhook weight window worker workflow writer zone";

std::vector<std::string> SplitVocabulary() {
  std::istringstream in(kVocabulary);
  return {std::istream_iterator<std::string>(in), {}};
}

// Replaces each '#' in `pattern` with the result of `fill`, from left to right.
template <typename Fill>
std::string Expand(std::string_view pattern, Fill fill) {
  std::string out;
  for (const char c : pattern) {
    out += c == '#' ? fill() : std::string(1, c);
  }
  return out;
}

}  // namespace

// This is the SplitMix64 generator.
uint64_t Random::Next() {
  uint64_t z = state_ += 0x9e3779b97f4a7c15;
  z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9;
  z = (z ^ (z >> 27)) * 0x94d049bb133111eb;
  return z ^ (z >> 31);
}

int64_t Random::Between(int64_t low, int64_t high) {
  return low + static_cast<int64_t>(Next() % static_cast<uint64_t>(high - low + 1));
}

double Random::Fraction() {
  return static_cast<double>(Next() >> 11) * 0x1p-53;
}

std::string Random::Pick(std::initializer_list<std::string_view> choices) {
  return std::string(choices.begin()[Index(choices.size())]);
}

std::string Random::From(std::string_view alphabet, size_t length) {
  std::string out(length, ' ');
  for (char& c : out) {
    c = alphabet[Index(alphabet.size())];
  }
  return out;
}

std::string Random::Base64(size_t length) {
  return From("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/", length);
}

std::string Random::Uid() {
  std::string out = Hex(36);
  out[8] = out[13] = out[18] = out[23] = '-';
  out[14] = '4';
  return out;
}

std::string Random::Address() {
  return Expand("10.#.#.#", [this] { return Number(1, 254); });
}

std::string Random::Version() {
  return Expand("v#.#.#", [this] { return Number(0, 24); });
}

std::string Random::Words(int64_t count, std::string_view separator) {
  static const std::vector<std::string> kWords = SplitVocabulary();
  std::string out;
  for (int64_t i = 0; i < count; ++i) {
    out += i == 0 ? "" : separator;
    out += kWords[Index(kWords.size())];
  }
  return out;
}

std::string Random::Bytes(size_t length) {
  std::string out(length + 8, '\0');
  for (size_t at = 0; at < length; at += 8) {
    const uint64_t bits = Next();
    std::memcpy(out.data() + at, &bits, 8);
  }
  out.resize(length);
  return out;
}

}  // namespace mainstay::bench
