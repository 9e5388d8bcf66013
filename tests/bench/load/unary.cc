// The Caller for all workloads of the load generator that consist of unary calls.
#include <map>
#include <utility>

#include "fmt/format.h"

#include "base/env/random.h"
#include "tests/bench/load/caller.h"
#include "tests/bench/messages.h"

namespace mainstay::bench {
namespace {

constexpr size_t kLetters = 1 << 20;

class UnaryCaller : public Caller {
 public:
  // A method that starts the next call of a workload on a connection.
  using Work = Call& (UnaryCaller::*)(int);

  UnaryCaller(const Options& options, Client& client, Work work)
      : o_(options),
        client_(client),
        work_(work),
        random_(7 + o_.seed),
        // In the txn workload, each key then has one writer at a time, as under a kube-apiserver.
        sequential_(o_.order == "sequential" || o_.work == "fill" || o_.work == "txn") {
    letters_.resize((o_.noise ? sizeof(uint64_t) : kLetters) + static_cast<size_t>(o_.value_bytes));
    for (char& c : letters_) {
      c = static_cast<char>('a' + random_.Below(26));
    }
    if (o_.work == "txn" || o_.work == "get-listed") {
      ReadExistingKeys();
    }
  }

  void Start(int worker, Done done) override {
    Call& call = (this->*work_)(worker % o_.connections);
    call.on_done = [done = std::move(done)](Call& c) {
      done({c.grpc_status, std::move(c.grpc_message), c.response_bytes, 0});
    };
  }

  Call& Put(int connection) {
    return client_.Start(connection, "/etcdserverpb.KV/Put", PutOf(Key(NextKey())).bytes());
  }
  Call& Get(int connection) { return Read(connection, Key(NextKey() % o_.keys)); }
  Call& GetListed(int connection) {
    return Read(connection, listed_[random_.Below(listed_.size())]);
  }
  Call& List(int connection) {
    return client_.Start(connection, kRange, PrefixRange(o_.prefix).bytes());
  }
  Call& Snapshot(int connection) {
    return client_.Start(connection, "/etcdserverpb.Maintenance/Snapshot", "");
  }

  // Puts a key if its mod_revision is unchanged, and reads it otherwise, as a kube-apiserver does.
  Call& Update(int connection) {
    const int64_t number = NextKey() % o_.keys;
    const std::string key = Key(number);
    int64_t* const known = &revisions_[static_cast<size_t>(number)];
    Proto txn = GuardedTxn(key, *known, Proto().Message(field::op::kPut, PutOf(key)));
    txn.Message(field::txn::kFailure, GetOperation(key));
    Call& call = client_.Start(connection, kTxn, txn.bytes());
    call.on_message = [known](std::string_view response) {
      const bool succeeded = Find(response, field::txn_response::kSucceeded).varint() != 0;
      *known = succeeded ? HeaderRevision(response) : ModRevision(CurrentKeyValue(response));
    };
    return call;
  }

 private:
  void ReadExistingKeys() {
    const std::string response =
        client_.CallAndWait(kRange, PrefixRange(o_.prefix).Int(field::range::kKeysOnly, 1).bytes());
    std::map<std::string, int64_t> revisions;
    for (WireReader r(response); r.Next();) {
      if (r.field() == field::range_response::kKvs) {
        listed_.emplace_back(Find(r.bytes(), field::key_value::kKey).bytes());
        revisions[listed_.back()] = ModRevision(r.bytes());
      }
    }
    if (o_.work == "get-listed" && listed_.empty()) {
      Die("no key has the prefix " + o_.prefix);
    }
    for (int64_t i = 0; i < o_.keys; ++i) {
      revisions_.push_back(revisions[Key(i)]);
    }
  }

  // Returns the number of the next key. The sequential order keeps counting beyond --keys.
  int64_t NextKey() {
    return sequential_ ? next_key_++
                       : static_cast<int64_t>(random_.Below(static_cast<uint64_t>(o_.keys)));
  }

  std::string Key(int64_t i) const { return fmt::format("{}{:012}", o_.prefix, i); }

  // Returns the value for the next put. With --noise, the value consists of fresh random bytes.
  // Otherwise it is a slice of a fixed random string. Such slices are cheaper to produce, but some
  // stores can compress them.
  std::string_view Value() {
    const auto bytes = static_cast<size_t>(o_.value_bytes);
    if (!o_.noise) {
      return std::string_view(letters_).substr(random_.Below(kLetters), bytes);
    }
    for (size_t at = 0; at < bytes; at += sizeof(uint64_t)) {
      StoreLE(letters_.data() + at, random_.Next64());
    }
    return std::string_view(letters_).substr(0, bytes);
  }

  Proto PutOf(const std::string& key) {
    Proto put;
    put.Text(field::put::kKey, key).Text(field::put::kValue, Value());
    return put;
  }

  Call& Read(int connection, const std::string& key) {
    return client_.Start(connection, kRange, Proto().Text(field::range::kKey, key).bytes());
  }

  const Options o_;
  Client& client_;
  const Work work_;
  SeededRandom random_;
  const bool sequential_;
  int64_t next_key_ = 0;
  std::string letters_;
  std::vector<int64_t> revisions_;   // The mod_revision of each key, or 0 if it does not exist.
  std::vector<std::string> listed_;  // The keys that get-listed reads.
};

}  // namespace

std::unique_ptr<Caller> MakeUnaryCaller(const Options& options, Client& client) {
  const std::map<std::string, UnaryCaller::Work> works = {
      {"put", &UnaryCaller::Put},   {"watch", &UnaryCaller::Put},
      {"fill", &UnaryCaller::Put},  {"txn", &UnaryCaller::Update},
      {"get", &UnaryCaller::Get},   {"get-listed", &UnaryCaller::GetListed},
      {"list", &UnaryCaller::List}, {"snapshot", &UnaryCaller::Snapshot}};
  const auto found = works.find(options.work);
  if (found == works.end()) {
    return nullptr;
  }
  return std::make_unique<UnaryCaller>(options, client, found->second);
}

}  // namespace mainstay::bench
