#include "cmd/pod/volume_notice.h"

#include <netdb.h>

#include "base/common/http_status.h"
#include "base/common/url.h"
#include "base/env/address.h"
#include "member/transport/network.h"

namespace mainstay::cmd {
namespace {

// The text names the pod, because outdated DNS can lead two names to the same pod.
std::string NoticeText(const std::string& peer_url, bool is_empty) {
  return peer_url + (is_empty ? " waits with an empty volume" : " waits with data");
}

}  // namespace

StatusOr<std::unique_ptr<VolumeNotice>> VolumeNotice::Serve(const std::string& peer_url,
                                                            bool is_empty) {
  auto notice = std::make_unique<VolumeNotice>();
  notice->text_ = NoticeText(peer_url, is_empty);
  const UrlParts url = SplitUrl(peer_url);
  const std::string port(url.port);
  // The pod's DNS name may not resolve yet.
  const bool is_numeric = LookUpHost(std::string(url.host), port, AI_NUMERICHOST).ok();
  MS_RETURN_IF_ERROR(notice->server_.Listen(
      {.address = is_numeric ? std::string(url.host_port) : "0.0.0.0:" + port,
       .protocols = net::Protocols::kHttpOnly,
       .http = notice.get()}));
  MS_RETURN_IF_ERROR(notice->server_.Start());
  notice->server_.Accept();
  return notice;
}

StatusOr<bool> VolumeNotice::SaysEmpty(const std::string& peer_url,
                                       std::chrono::nanoseconds timeout) {
  const std::string url = "http://" + std::string(SplitUrl(peer_url).host_port);
  MS_ASSIGN_OR_RETURN(const auto reply, transport::CallUrl(url, {.path = "/"}, {}, timeout));
  return reply.response.body == NoticeText(peer_url, /*is_empty=*/true);
}

std::unique_ptr<net::StreamSink> VolumeNotice::OnRequest(net::Stream& stream) {
  // Members dial this port too, and must not take the response for a success.
  stream.Respond(kHttpUnavailable, {}, Buffer::Copy(text_));
  return std::make_unique<net::DiscardingSink>();
}

}  // namespace mainstay::cmd
