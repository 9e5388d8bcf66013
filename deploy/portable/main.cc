// Entry point of the single binary in the archive and the image. It runs the server, mainstayctl,
// mainstayutl or the proxy, depending on the name under which it was invoked.
#include <string_view>

extern "C" {
int mainstay_main(int argc, char** argv);
int mainstayctl_main(int argc, char** argv);
int mainstayutl_main(int argc, char** argv);
int mainstay_proxy_main(int argc, char** argv);
}

int main(int argc, char** argv) {
  std::string_view name = argc > 0 ? argv[0] : "";
  name.remove_prefix(name.rfind('/') + 1);
  if (name.starts_with("mainstayctl") || name.starts_with("etcdctl")) {
    return mainstayctl_main(argc, argv);
  }
  if (name.starts_with("mainstayutl") || name.starts_with("etcdutl")) {
    return mainstayutl_main(argc, argv);
  }
  const std::string_view command = argc > 1 ? argv[1] : "";
  if (name == "mainstay-proxy" || command == "gateway" || command == "grpc-proxy") {
    return mainstay_proxy_main(argc, argv);
  }
  return mainstay_main(argc, argv);
}
