#include "net/tls/tls_memory.h"

#include <malloc.h>
#include <openssl/crypto.h>

#include <cstdlib>
#include <utility>

namespace mainstay::net {
namespace {

struct TlsHeap {
  int64_t bytes = 0;
  bool refuse_next = false;
};
thread_local TlsHeap g_tls_heap;

int64_t BlockBytes(void* block) {
  return block != nullptr ? static_cast<int64_t>(malloc_usable_size(block)) : 0;
}

bool TlsMayAllocate() {
  return !std::exchange(g_tls_heap.refuse_next, false);
}

void* TlsMalloc(size_t bytes, const char*, int) {
  void* const block = TlsMayAllocate() ? std::malloc(bytes) : nullptr;
  g_tls_heap.bytes += BlockBytes(block);
  return block;
}

void TlsFree(void* block, const char*, int) {
  g_tls_heap.bytes -= BlockBytes(block);
  std::free(block);
}

void* TlsRealloc(void* old, size_t bytes, const char* file, int line) {
  if (bytes == 0) {
    TlsFree(old, file, line);
    return nullptr;
  }
  const int64_t old_bytes = BlockBytes(old);
  void* const block = TlsMayAllocate() ? std::realloc(old, bytes) : nullptr;
  if (block != nullptr) {
    g_tls_heap.bytes += BlockBytes(block) - old_bytes;
  }
  return block;
}

// OpenSSL accepts other functions only before its first allocation.
const bool kTlsFunctionsReplaced = CRYPTO_set_mem_functions(TlsMalloc, TlsRealloc, TlsFree) == 1;

}  // namespace

bool TlsMemoryIsMeasured() {
  return kTlsFunctionsReplaced;
}

int64_t TlsBytesOfThread() {
  return g_tls_heap.bytes;
}

void RefuseNextTlsAllocation(bool refuse) {
  g_tls_heap.refuse_next = refuse;
}

}  // namespace mainstay::net
