#include "tests/bench/load/options.h"

#include <cstdlib>
#include <functional>
#include <map>
#include <sstream>

namespace mainstay::bench {

const char* const kUsage =
    "usage: load --name=value ...\n"
    "  host port ca cert key     the server; with ca, over TLS\n"
    "  work                      put txn get get-serializable list page count mixed watch "
    "watch-catch-up\n"
    "                            lease-grant lease-keepalive compact defragment snapshot fill\n"
    "  connections streams       how many requests are in flight, connections x streams\n"
    "  seconds                   how long; SIGUSR1 ends the run early, with its report\n"
    "  rate                      requests a second; 0: the next starts when one is answered\n"
    "  keys value-bytes prefix   what is in the store\n"
    "  fill                      0: the keys are there already\n"
    "  order                     random sequential zipf; if not given random, for txn sequential\n"
    "  limit                     of a list, or of a page, which begins at any key\n"
    "  first step batch          fill puts the keys first, first + step, ..., batch in each txn\n"
    "  noise                     1: values are new random bytes, which do not compress, behind "
    "the\n"
    "                            time of their put; the work watch tells how late its events are\n"
    "  seed                      of the order of keys and of the values\n"
    "  watchers watch-streams    of the work watch, each stream on a connection of its own\n"
    "  polls                     1: looks for answers all the time instead of sleeping\n"
    "  watch-each                1: each watcher on one key, not on the whole prefix\n"
    "  pid                       the server's, for what it uses; PID,PID,... for a cluster\n"
    "  count                     EVENT,EVENT,... of perf, counted in the server\n";

namespace {

std::vector<int> Numbers(const std::string& text) {
  std::vector<int> out;
  std::istringstream in(text);
  for (std::string one; std::getline(in, one, ',');) {
    out.push_back(std::atoi(one.c_str()));
  }
  return out;
}

bool IsValid(const Options& o) {
  const bool order =
      o.order.empty() || o.order == "random" || o.order == "sequential" || o.order == "zipf";
  // With a watcher on each key every put must reach the same number of them.
  const bool each = !o.watch_each || o.watchers % o.keys == 0;
  return order && each && o.connections > 0 && o.streams > 0 && o.keys > 0 && o.value_bytes >= 0 &&
         !o.prefix.empty() && o.watch_streams > 0 && o.watchers > 0 && o.rate >= 0 &&
         o.first >= 0 && o.step > 0 && o.batch > 0 && (!o.noise || o.value_bytes >= 8) &&
         (o.count.empty() || !o.pids.empty());
}

}  // namespace

bool Parse(int argc, char** argv, Options* o) {
  std::string value;
  const auto text = [&](std::string* to) { return [&value, to] { *to = value; }; };
  const auto number = [&](auto* to) {
    return [&value, to] {
      *to = static_cast<std::remove_pointer_t<decltype(to)>>(std::atof(value.c_str()));
    };
  };
  const std::map<std::string, std::function<void()>> setters = {
      {"host", text(&o->host)},
      {"port", number(&o->port)},
      {"work", text(&o->work)},
      {"connections", number(&o->connections)},
      {"streams", number(&o->streams)},
      {"seconds", number(&o->seconds)},
      {"rate", number(&o->rate)},
      {"value-bytes", number(&o->value_bytes)},
      {"keys", number(&o->keys)},
      {"limit", number(&o->limit)},
      {"first", number(&o->first)},
      {"step", number(&o->step)},
      {"batch", number(&o->batch)},
      {"seed", number(&o->seed)},
      {"noise", number(&o->noise)},
      {"watchers", number(&o->watchers)},
      {"watch-streams", number(&o->watch_streams)},
      {"watch-each", number(&o->watch_each)},
      {"polls", number(&o->polls)},
      {"order", text(&o->order)},
      {"prefix", text(&o->prefix)},
      {"fill", number(&o->fill)},
      {"pid", [&] { o->pids = Numbers(value); }},
      {"count", text(&o->count)},
      {"ca", text(&o->tls.ca)},
      {"cert", text(&o->tls.cert)},
      {"key", text(&o->tls.key)}};
  for (int i = 1; i < argc; ++i) {
    const std::string arg = argv[i];
    const size_t equals = arg.find('=');
    if (!arg.starts_with("--") || equals == std::string::npos) {
      return false;
    }
    const auto found = setters.find(arg.substr(2, equals - 2));
    if (found == setters.end()) {
      return false;
    }
    value = arg.substr(equals + 1);
    found->second();
  }
  return IsValid(*o);
}

}  // namespace mainstay::bench
