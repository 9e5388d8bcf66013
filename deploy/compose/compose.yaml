# A cluster of three members with mutual TLS for both client and peer traffic.
# Create the certificates and the file .env first, as docs/packages.md describes.
x-member: &member
  image: localhost/mainstay/etcd:3.7.4-mainstay.0.6.0
  user: ${MAINSTAY_USER:?set it to the owner of the certificates}
  read_only: true
  cap_drop: [ALL]
  restart: unless-stopped
  healthcheck:
    test: [CMD, etcdctl, --cacert=/tls/ca.crt, --cert=/tls/server.crt, --key=/tls/server.key, endpoint, health]
    interval: 10s
    timeout: 10s

x-settings: &settings
  ETCD_DATA_DIR: /var/lib/etcd/data
  ETCD_INITIAL_CLUSTER: m1=https://m1:2380,m2=https://m2:2380,m3=https://m3:2380
  ETCD_LISTEN_METRICS_URLS: http://0.0.0.0:2381
  ETCD_AUTO_COMPACTION_RETENTION: 1h
  MAINSTAY_EMERGENCY_COMPACTION: "true"
  MAINSTAY_CERTS_DIR: /tls

services:
  m1:
    <<: *member
    environment:
      <<: *settings
      ETCD_NAME: m1
      MAINSTAY_MEMBER_ADDRESS: m1
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["m1:/var/lib/etcd", "./certs/m1:/tls:ro"]
  m2:
    <<: *member
    environment:
      <<: *settings
      ETCD_NAME: m2
      MAINSTAY_MEMBER_ADDRESS: m2
    ports: ["127.0.0.1:2381:2379"]
    volumes: ["m2:/var/lib/etcd", "./certs/m2:/tls:ro"]
  m3:
    <<: *member
    environment:
      <<: *settings
      ETCD_NAME: m3
      MAINSTAY_MEMBER_ADDRESS: m3
    ports: ["127.0.0.1:2383:2379"]
    volumes: ["m3:/var/lib/etcd", "./certs/m3:/tls:ro"]

volumes:
  m1:
  m2:
  m3:
