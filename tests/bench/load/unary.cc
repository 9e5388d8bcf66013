// The Caller for all workloads of the load generator that consist of unary calls.
#include "tests/bench/load/caller.h"
#include "tests/bench/load/requests.h"

namespace mainstay::bench {
namespace {

class UnaryCaller : public Caller {
 public:
  UnaryCaller(const Options& options, Client& client)
      : o_(options), client_(client), requests_(options) {}

  void Prepare() override { requests_.Prepare(client_); }

  void Start(int worker, Done done) override {
    Request request = requests_.Next();
    Call& call = client_.Start(worker % o_.connections, request.path, request.message);
    if (request.slot >= 0) {
      request.message.clear();
      call.on_message = [this, request = std::move(request)](std::string_view m) {
        requests_.Learn(request, m);
      };
    }
    call.on_done = [done = std::move(done)](Call& c) {
      done({c.grpc_status, std::move(c.grpc_message), c.response_bytes, 0});
    };
  }

 private:
  const Options o_;
  Client& client_;
  Requests requests_;
};

}  // namespace

std::unique_ptr<Caller> MakeUnaryCaller(const Options& options, Client& client) {
  return Requests::Knows(options.work) ? std::make_unique<UnaryCaller>(options, client) : nullptr;
}

}  // namespace mainstay::bench
