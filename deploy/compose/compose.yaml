# A cluster of three members with mutual TLS for both client and peer traffic.
# Run ./make_certificates first. See docs/operations/install.md.
x-member: &member
  image: localhost/mainstay:0.2.0
  user: ${MAINSTAY_USER:?run make_certificates first}
  read_only: true
  cap_drop: [ALL]
  restart: unless-stopped
  healthcheck:
    test: [CMD, etcdctl, --cacert=/tls/ca.crt, --cert=/tls/own.crt, --key=/tls/own.key, endpoint, health]
    interval: 10s
    timeout: 10s

x-settings: &settings
  ETCD_DATA_DIR: /var/lib/etcd/data
  ETCD_INITIAL_CLUSTER: m1=https://m1:2380,m2=https://m2:2380,m3=https://m3:2380
  ETCD_LISTEN_CLIENT_URLS: https://0.0.0.0:2379
  ETCD_LISTEN_PEER_URLS: https://0.0.0.0:2380
  ETCD_LISTEN_METRICS_URLS: http://0.0.0.0:2381
  ETCD_AUTO_COMPACTION_RETENTION: 1h
  ETCD_CERT_FILE: /tls/own.crt
  ETCD_KEY_FILE: /tls/own.key
  ETCD_TRUSTED_CA_FILE: /tls/ca.crt
  ETCD_CLIENT_CERT_AUTH: "true"
  ETCD_PEER_CERT_FILE: /tls/own.crt
  ETCD_PEER_KEY_FILE: /tls/own.key
  ETCD_PEER_TRUSTED_CA_FILE: /tls/ca.crt
  ETCD_PEER_CLIENT_CERT_AUTH: "true"
  ETCD_PEER_CERT_ALLOWED_CN: m1,m2,m3

services:
  m1:
    <<: *member
    environment:
      <<: *settings
      ETCD_NAME: m1
      ETCD_ADVERTISE_CLIENT_URLS: https://m1:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: https://m1:2380
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["m1:/var/lib/etcd", "./tls/m1:/tls:ro"]
  m2:
    <<: *member
    environment:
      <<: *settings
      ETCD_NAME: m2
      ETCD_ADVERTISE_CLIENT_URLS: https://m2:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: https://m2:2380
    ports: ["127.0.0.1:2381:2379"]
    volumes: ["m2:/var/lib/etcd", "./tls/m2:/tls:ro"]
  m3:
    <<: *member
    environment:
      <<: *settings
      ETCD_NAME: m3
      ETCD_ADVERTISE_CLIENT_URLS: https://m3:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: https://m3:2380
    ports: ["127.0.0.1:2383:2379"]
    volumes: ["m3:/var/lib/etcd", "./tls/m3:/tls:ro"]

volumes:
  m1:
  m2:
  m3:
