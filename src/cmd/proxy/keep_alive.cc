// The gRPC proxy's LeaseKeepAlive service. Client streams with the same auth token and
// require-leader flag share one stream to a member. Every request is forwarded, so a response
// always proves that the lease was renewed after the client sent its request.
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <utility>

#include "base/common/error_table.h"
#include "base/wire/parse.h"
#include "cmd/proxy/served_call.h"
#include "proto/etcdserverpb/rpc.pb.h"

namespace mainstay::proxy {
namespace {

// Maximum number of LeaseKeepAlive requests that may await a response on one client's stream. At
// this limit, the proxy stops reading from that client.
constexpr size_t kClientRenewalsMax = 1024;
// Maximum number of LeaseKeepAlive requests that may await a response on one stream from the proxy
// to a member. Further requests are rejected.
constexpr size_t kSharedRenewalsMax = 1 << 18;

class RenewalCall;

// One LeaseKeepAlive stream from the proxy to a member, and the client streams that share it.
struct RenewalStream {
  std::unique_ptr<UpstreamCall> upstream;
  std::map<uint64_t, RenewalCall*> clients;
  uint64_t clients_added = 0;
  // Maps a lease ID to the clients that await its renewal, in request order.
  std::multimap<int64_t, uint64_t> waiting;

  void OnResponse(const Buffer& bytes);
  void OnEnd(const Status& status);
};
using RenewalStreams = std::map<std::string, RenewalStream>;

class RenewalCall : public ServedCall {
 public:
  RenewalCall(const IncomingCall& incoming, RenewalStreams& streams)
      : ServedCall(incoming),
        streams_(streams),
        shared_(streams[incoming.caller.key()]),
        id_(++shared_.clients_added) {
    shared_.clients[id_] = this;
  }
  ~RenewalCall() override {
    shared_.clients.erase(id_);
    if (shared_.clients.empty()) {
      streams_.erase(in().caller.key());
    }
  }

  void OnMessage(Buffer bytes) override {
    etcdserverpb::LeaseKeepAliveRequest request;
    if (!wire::Parse(bytes.view(), &request)) {
      return Finish(MalformedRequest());
    }
    if (shared_.waiting.size() >= kSharedRenewalsMax) {
      return Finish(EtcdStatus(Error::kTooManyRequests));
    }
    if (shared_.upstream == nullptr) {
      shared_.upstream = in().context.upstream.Open(
          head(), [shared = &shared_](const Buffer& response) { shared->OnResponse(response); },
          [shared = &shared_](const Status& status) { shared->OnEnd(status); });
    }
    shared_.waiting.emplace(request.id(), id_);
    shared_.upstream->Write(wire::Serialize(request));
    SetInputPaused(++pending_ >= kClientRenewalsMax);
  }
  void OnHalfClose() override {
    half_closed_ = true;
    if (pending_ == 0) {
      Finish(absl::OkStatus());
    }
  }
  void OnRenewed(const Buffer& response) {
    Send(BufferChain(response));
    --pending_;
    half_closed_ ? OnHalfClose() : SetInputPaused(false);
  }
  bool waits() const { return pending_ > 0; }

 private:
  RenewalStreams& streams_;
  RenewalStream& shared_;
  const uint64_t id_;
  size_t pending_ = 0;
  bool half_closed_ = false;
};

void RenewalStream::OnResponse(const Buffer& bytes) {
  etcdserverpb::LeaseKeepAliveResponse response;
  if (!wire::Parse(bytes.view(), &response) || !waiting.contains(response.id())) {
    return OnEnd(MalformedResponse());
  }
  const auto client = clients.find(waiting.extract(waiting.lower_bound(response.id())).mapped());
  if (client != clients.end()) {
    client->second->OnRenewed(bytes);
  }
}

// Called when the shared LeaseKeepAlive stream to the member has ended. Fails each client stream
// that still awaits a response. Other client streams stay open, and their next request opens a new
// shared stream.
//
// A "no leader" error fails all client streams, because those clients have asked for this error
// with the require-leader flag.
void RenewalStream::OnEnd(const Status& status) {
  upstream.reset();
  waiting.clear();
  for (const auto& [id, client] : clients) {
    if (client->waits() || EtcdErrorOf(status) == Error::kNoLeader) {
      client->Finish(status);
    }
  }
}

class RenewalService : public ProxyService {
 public:
  std::unique_ptr<ServedCall> Serve(const IncomingCall& incoming) override {
    return std::make_unique<RenewalCall>(incoming, streams_);
  }

 private:
  RenewalStreams streams_;
};

}  // namespace

std::unique_ptr<ProxyService> NewKeepAliveService() {
  return std::make_unique<RenewalService>();
}

}  // namespace mainstay::proxy
