#include "tests/bench/load/options.h"

#include <cstdlib>
#include <functional>
#include <map>
#include <sstream>

namespace mainstay::bench {

const char* const kUsage =
    "usage: load --name=value ...\n"
    "  host port ca cert key     the server to connect to; setting ca enables TLS\n"
    "  work                      the workload: put txn get get-serializable list paged-list count\n"
    "                            watch lease-grant lease-keepalive snapshot fill, or\n"
    "                            get-listed, which reads whatever keys the prefix has, or\n"
    "                            watch-catch-up, which replays the last `keys` revisions\n"
    "  connections streams       connections * streams requests are in flight\n"
    "  seconds                   the duration; SIGUSR1 ends the run early and prints the report\n"
    "  drain                     0 does not wait for the requests that are in flight at the end\n"
    "  rate                      requests per second; 0 runs a closed loop\n"
    "  keys value-bytes prefix   the number of keys, the value size and the key prefix\n"
    "  fill                      0 skips writing the keys before the run\n"
    "  order                     the key order: random (default) or sequential (default for txn)\n"
    "  limit                     the most keys that a list or a page returns\n"
    "  batch                     the number of keys that fill writes in each transaction\n"
    "  noise                     1 writes incompressible values that start with a timestamp,\n"
    "                            which lets the watch workload report event latency\n"
    "  seed                      the seed for the key order and the values\n"
    "  watchers watch-streams    the number of watchers and streams of the watch workload;\n"
    "                            each stream has its own connection\n"
    "  pid                       the server process to measure; PID,PID,... for a cluster\n"
    "  count                     perf events to count in the server, as EVENT,EVENT,...\n";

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
  const bool order = o.order.empty() || o.order == "random" || o.order == "sequential";
  return order && o.connections > 0 && o.streams > 0 && o.keys > 0 && o.value_bytes >= 0 &&
         !o.prefix.empty() && o.watch_streams > 0 && o.watchers > 0 && o.rate >= 0 && o.batch > 0 &&
         (!o.noise || o.value_bytes >= 8) && (o.count.empty() || !o.pids.empty());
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
      {"host", text(&o->host)},           {"port", number(&o->port)},
      {"work", text(&o->work)},           {"connections", number(&o->connections)},
      {"streams", number(&o->streams)},   {"seconds", number(&o->seconds)},
      {"rate", number(&o->rate)},         {"value-bytes", number(&o->value_bytes)},
      {"keys", number(&o->keys)},         {"limit", number(&o->limit)},
      {"drain", number(&o->drain)},       {"batch", number(&o->batch)},
      {"seed", number(&o->seed)},         {"noise", number(&o->noise)},
      {"watchers", number(&o->watchers)}, {"watch-streams", number(&o->watch_streams)},
      {"order", text(&o->order)},         {"prefix", text(&o->prefix)},
      {"fill", number(&o->fill)},         {"pid", [&] { o->pids = Numbers(value); }},
      {"count", text(&o->count)},         {"ca", text(&o->tls.ca)},
      {"cert", text(&o->tls.cert)},       {"key", text(&o->tls.key)}};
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
