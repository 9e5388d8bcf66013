// Lets log lines that contain a member ID also show that member's name and URLs.
#pragma once

#include <cstdint>
#include <string>

namespace mainstay {

// Registers the name and URLs of member `id`, replacing any earlier ones. LogLine::Hex() then adds
// two fields whenever it logs this ID. For the key "remote-peer-id", for example, it adds
// "remote-peer-name" (unless the name is empty) and "remote-peer-urls". Thread-safe.
void NamePeerInLog(uint64_t id, std::string name, std::string urls);

}  // namespace mainstay
