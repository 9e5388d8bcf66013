#include "tests/bench/load/watchers.h"

#include <chrono>

#include "tests/bench/latency.h"
#include "tests/bench/messages.h"

namespace mainstay::bench {

void Watchers::Open() {
  const std::string request = Proto().Message(1, PrefixRange(o_.prefix)).Take();
  std::vector<Call*> streams;
  for (int w = 0; w < o_.watchers; ++w) {
    const int stream = w % o_.watch_streams;
    if (w < o_.watch_streams) {
      Call& call = client_.OpenStream(o_.connections + stream, kWatch, request);
      call.on_message = [this](std::string_view m) { OnMessage(m); };
      streams.push_back(&call);
    } else {
      client_.Send(o_.connections + stream, *streams[static_cast<size_t>(stream)], request);
    }
  }
  const Clock::time_point deadline = Clock::now() + std::chrono::minutes(1);
  while (created_ < o_.watchers) {
    client_.RunOnce(std::chrono::milliseconds(100));
    if (Clock::now() > deadline) {
      Die("only " + std::to_string(created_) + " watchers were created");
    }
  }
}

uint64_t Watchers::Await(uint64_t puts) {
  const uint64_t wanted = puts * static_cast<uint64_t>(o_.watchers);
  const Clock::time_point deadline = Clock::now() + std::chrono::seconds(30);
  while (events_ < wanted && Clock::now() < deadline) {
    client_.RunOnce(std::chrono::milliseconds(50));
  }
  return wanted > events_ ? wanted - events_ : 0;
}

void Watchers::OnMessage(std::string_view m) {
  for (WireReader r(m); r.Next();) {
    if (r.field() == field::watch_response::kCreated && r.varint() != 0) {
      ++created_;
    } else if (r.field() == field::watch_response::kEvents) {
      ++events_;
    }
  }
}

}  // namespace mainstay::bench
