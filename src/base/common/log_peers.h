// The names and URLs of other members, for log lines that give a member's ID.
#pragma once

#include <cstdint>
#include <string>

namespace mainstay {

// From now on, LogLine::Hex() adds two fields when it is given `id`. After the key
// "remote-peer-id", for example, they are "remote-peer-name" and "remote-peer-urls". An empty name
// is left out. A later call for the same ID replaces both texts. Thread-safe.
void NamePeerInLog(uint64_t id, std::string name, std::string urls);

}  // namespace mainstay
