// Defines the functions of libcurl that http_client.cc calls, and loads the library at the first
// call. Debian's libcurl needs thirty other libraries, which few commands of the tools use.
// tools/cmake/link_tool links this file in place of libcurl.
#include <curl/curl.h>
#include <dlfcn.h>

#include <cstdarg>
#include <cstdio>
#include <cstdlib>

namespace mainstay::fetch {
namespace {

// Returns `found`. If that is null, ends the process as the dynamic loader would at the start.
void* Required(void* found) {
  if (found == nullptr) {
    // NOLINTNEXTLINE(concurrency-mt-unsafe): glibc keeps the message for each thread
    std::fprintf(stderr, "Error: cannot load libcurl: %s\n", ::dlerror());
    std::_Exit(127);
  }
  return found;
}

void* FindInCurl(const char* name) {
  static void* const library = Required(::dlopen("libcurl.so.4", RTLD_NOW));
  return Required(::dlsym(library, name));
}

// Calls libcurl's own version of `Function`, whose name is `name`.
template <auto Function, class... Arguments>
auto CallCurl(const char* name, Arguments... arguments) {
  static const auto function = reinterpret_cast<decltype(Function)>(FindInCurl(name));
  return function(arguments...);
}

// The last argument of an option is a pointer, a long or a curl_off_t, which are all passed alike.
static_assert(sizeof(void*) == sizeof(long) && sizeof(void*) == sizeof(curl_off_t));

}  // namespace
}  // namespace mainstay::fetch

#define MS_CALL_CURL(name, ...) mainstay::fetch::CallCurl<&name>(#name __VA_OPT__(, ) __VA_ARGS__)
#undef curl_easy_getinfo
#undef curl_easy_setopt

// NOLINTBEGIN(readability-inconsistent-declaration-parameter-name): they differ between versions
CURLcode curl_global_init(long flags) {
  return MS_CALL_CURL(curl_global_init, flags);
}
CURL* curl_easy_init() {
  return MS_CALL_CURL(curl_easy_init);
}
void curl_easy_cleanup(CURL* easy) {
  MS_CALL_CURL(curl_easy_cleanup, easy);
}
void curl_easy_reset(CURL* easy) {
  MS_CALL_CURL(curl_easy_reset, easy);
}
const char* curl_easy_strerror(CURLcode code) {
  return MS_CALL_CURL(curl_easy_strerror, code);
}
CURLcode curl_easy_setopt(CURL* easy, CURLoption option, ...) {
  std::va_list rest;
  va_start(rest, option);
  void* const value = va_arg(rest, void*);
  va_end(rest);
  return MS_CALL_CURL(curl_easy_setopt, easy, option, value);
}
CURLcode curl_easy_getinfo(CURL* easy, CURLINFO info, ...) {
  std::va_list rest;
  va_start(rest, info);
  void* const into = va_arg(rest, void*);
  va_end(rest);
  return MS_CALL_CURL(curl_easy_getinfo, easy, info, into);
}
CURLM* curl_multi_init() {
  return MS_CALL_CURL(curl_multi_init);
}
CURLMcode curl_multi_cleanup(CURLM* multi) {
  return MS_CALL_CURL(curl_multi_cleanup, multi);
}
CURLMcode curl_multi_add_handle(CURLM* multi, CURL* easy) {
  return MS_CALL_CURL(curl_multi_add_handle, multi, easy);
}
CURLMcode curl_multi_remove_handle(CURLM* multi, CURL* easy) {
  return MS_CALL_CURL(curl_multi_remove_handle, multi, easy);
}
CURLMcode curl_multi_perform(CURLM* multi, int* running) {
  return MS_CALL_CURL(curl_multi_perform, multi, running);
}
CURLMcode curl_multi_poll(CURLM* multi, curl_waitfd* extra, unsigned count, int ms, int* ready) {
  return MS_CALL_CURL(curl_multi_poll, multi, extra, count, ms, ready);
}
CURLMsg* curl_multi_info_read(CURLM* multi, int* left) {
  return MS_CALL_CURL(curl_multi_info_read, multi, left);
}
const char* curl_multi_strerror(CURLMcode code) {
  return MS_CALL_CURL(curl_multi_strerror, code);
}
curl_slist* curl_slist_append(curl_slist* list, const char* line) {
  return MS_CALL_CURL(curl_slist_append, list, line);
}
void curl_slist_free_all(curl_slist* list) {
  MS_CALL_CURL(curl_slist_free_all, list);
}
// NOLINTEND(readability-inconsistent-declaration-parameter-name)
