// The Caller for all workloads of the load generator that consist of unary calls.
#include "tests/bench/load/caller.h"
#include "tests/bench/load/requests.h"

namespace mainstay::bench {
namespace {

class UnaryCaller : public Caller {
 public:
  UnaryCaller(const Options& options, Client& client)
      : o_(options), client_(client), requests_(options) {}

  void Prepare() override {
    if (o_.work != "txn" && o_.work != "mixed" && o_.work != "compact") {
      return;
    }
    for (const Request& request : requests_.ListRevisions()) {
      bool done = false;
      Call& call = client_.Start(0, request.path, request.message);
      call.on_message = [this](std::string_view m) { requests_.LearnAll(m); };
      call.on_done = [&done](Call&) { done = true; };
      while (!done) {
        client_.RunOnce(1000);
      }
    }
  }

  void Start(int worker, Done done) override {
    Request request = requests_.Next();
    Call& call = client_.Start(worker % o_.connections, request.path, request.message);
    const Kind kind = request.kind;
    if (request.slot >= 0 || request.compaction) {
      request.message.clear();
      call.on_message = [this, request = std::move(request)](std::string_view m) {
        requests_.Learn(request, m);
      };
    }
    call.on_done = [kind, done = std::move(done)](Call& c) {
      done({kind, c.grpc_status, std::move(c.grpc_message), c.response_bytes, 0});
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
