#include "tests/bench/load/watchers.h"

#include <chrono>
#include <cstdio>
#include <cstdlib>

#include "base/common/coding.h"
#include "tests/bench/load/requests.h"

namespace mainstay::bench {

void Watchers::Open() {
  std::vector<Call*> streams;
  for (int w = 0; w < o_.watchers; ++w) {
    std::string create;
    AppendBytesField(&create, 1, o_.prefix);
    AppendBytesField(&create, 2, PrefixEnd(o_.prefix));
    std::string request;
    AppendBytesField(&request, 1, create);
    const int stream = w % o_.watch_streams;
    if (w < o_.watch_streams) {
      Call& call = client_.Start(o_.connections + stream, "/etcdserverpb.Watch/Watch", request);
      call.keep_open = true;
      call.on_message = [this](std::string_view m) { OnMessage(m); };
      streams.push_back(&call);
    } else {
      client_.Send(o_.connections + stream, *streams[static_cast<size_t>(stream)], request);
    }
  }
  const Clock::time_point deadline = Clock::now() + std::chrono::minutes(1);
  while (created_ < o_.watchers) {
    client_.RunOnce(100);
    if (Clock::now() > deadline) {
      std::fprintf(stderr, "load: only %d watchers were created\n", created_);
      std::exit(1);
    }
  }
}

uint64_t Watchers::Await(uint64_t puts) {
  const uint64_t wanted = puts * static_cast<uint64_t>(o_.watchers);
  const Clock::time_point deadline = Clock::now() + std::chrono::seconds(30);
  while (events_ < wanted && Clock::now() < deadline) {
    client_.RunOnce(50);
  }
  return wanted > events_ ? wanted - events_ : 0;
}

void Watchers::OnMessage(std::string_view m) {
  for (WireReader r(m); r.Next();) {
    if (r.field() == 3 && r.varint() != 0) {
      ++created_;
    } else if (r.field() == 11) {
      ++events_;
      if (o_.noise) {
        TimeEvent(r.bytes());
      }
    }
  }
}

void Watchers::TimeEvent(std::string_view event) {
  constexpr uint32_t kEventKv = 2;
  constexpr uint32_t kKvValue = 5;
  for (WireReader e(event); e.Next();) {
    for (WireReader kv(e.field() == kEventKv ? e.bytes() : std::string_view()); kv.Next();) {
      if (kv.field() == kKvValue && kv.bytes().size() >= sizeof(uint64_t)) {
        const Clock::duration put(LoadLE<uint64_t>(kv.bytes().data()));
        event_latency_.Record(static_cast<uint64_t>((Clock::now().time_since_epoch() - put) /
                                                    std::chrono::microseconds(1)));
      }
    }
  }
}

}  // namespace mainstay::bench
