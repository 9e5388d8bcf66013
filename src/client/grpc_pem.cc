// A statically linked gRPC calls these functions in place of OpenSSL's PEM readers, because
// tools/cmake/archives.py renames the calls. They give the same results, but do not parse again
// what tls_files.cc has parsed.
#include <openssl/bio.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/x509.h>

#include <cstddef>
#include <memory>

#include "client/tls_files.h"

namespace mainstay::client {
namespace {

// Reads the next PEM block that has the `label`. Returns its certificate, which the caller must
// free, or null.
template <auto Decode>
X509* ReadCertificate(const char* label, BIO* pem, X509** into, pem_password_cb* ask, void* data) {
  unsigned char* der = nullptr;
  long size = 0;
  if (PEM_bytes_read_bio(&der, &size, nullptr, label, pem, ask, data) != 1) {
    return nullptr;
  }
  const std::shared_ptr<X509> loaded =
      FindLoadedCertificate({reinterpret_cast<const char*>(der), static_cast<size_t>(size)});
  const unsigned char* unread = der;
  X509* const result = into == nullptr && loaded != nullptr && X509_up_ref(loaded.get()) == 1
                           ? loaded.get()
                           : Decode(into, &unread, size);
  OPENSSL_free(der);
  return result;
}

}  // namespace
}  // namespace mainstay::client

// Stands for PEM_read_bio_X509().
extern "C" X509* MainstayReadCertificate(BIO* pem, X509** into, pem_password_cb* ask, void* data) {
  return mainstay::client::ReadCertificate<d2i_X509>(PEM_STRING_X509, pem, into, ask, data);
}

// Stands for PEM_read_bio_X509_AUX().
extern "C" X509* MainstayReadTrustedCertificate(BIO* pem,
                                                X509** into,
                                                pem_password_cb* ask,
                                                void* data) {
  return mainstay::client::ReadCertificate<d2i_X509_AUX>(PEM_STRING_X509_TRUSTED, pem, into, ask,
                                                         data);
}

// Stands for PEM_read_bio_PrivateKey(). A loaded key leaves `pem` unread, because gRPC reads only
// one key from a text.
extern "C" EVP_PKEY* MainstayReadKey(BIO* pem, EVP_PKEY** into, pem_password_cb* ask, void* data) {
  if (into == nullptr && BIO_method_type(pem) == BIO_TYPE_MEM) {
    char* text = nullptr;
    const auto size = static_cast<size_t>(BIO_get_mem_data(pem, &text));
    const std::shared_ptr<EVP_PKEY> loaded = mainstay::client::FindLoadedKey({text, size});
    if (loaded != nullptr && EVP_PKEY_up_ref(loaded.get()) == 1) {
      return loaded.get();
    }
  }
  return PEM_read_bio_PrivateKey(pem, into, ask, data);
}
