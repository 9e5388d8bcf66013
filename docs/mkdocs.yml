# Configuration of the documentation site. `cd docs && mkdocs build --strict` writes it to build/site.
site_name: Mainstay
site_description: An etcd-compatible, Raft-replicated key-value server for Kubernetes
# MkDocs rejects a docs_dir that contains this file. The hook replaces this value with docs/ itself.
docs_dir: reference
hooks:
  - .mkdocs_hook.py
site_dir: ../build/site
use_directory_urls: false
theme:
  name: material
  font: false
  features:
    - navigation.indexes
markdown_extensions:
  - pymdownx.superfences
  - toc:
      permalink: true
nav:
  - Home: index.md
  - Getting started:
      - getting-started/quickstart.md
      - getting-started/three-members.md
      - getting-started/from-etcd.md
      - getting-started/from-zookeeper.md
      - getting-started/client-library.md
  - Kubernetes:
      - kubernetes/index.md
      - kubernetes/kubeadm-stacked.md
      - kubernetes/kubeadm-external.md
      - kubernetes/replace-etcd.md
      - kubernetes/sizing.md
      - kubernetes/failures.md
  - Migration:
      - migration/index.md
      - migration/takeover.md
      - migration/rolling.md
      - migration/live.md
      - migration/rollback.md
  - Operations:
      - operations/index.md
      - operations/install.md
      - operations/bill-of-materials.md
      - operations/bootstrap.md
      - operations/discovery.md
      - operations/tls.md
      - operations/renew-certificates.md
      - operations/ca-rotation.md
      - operations/authentication.md
      - operations/rolling-restart.md
      - operations/replace-member.md
      - operations/member-commands.md
      - operations/compaction.md
      - operations/capacity.md
      - operations/overload.md
      - operations/full-store.md
      - operations/snapshots.md
      - operations/quorum-loss.md
      - operations/damaged-store.md
      - operations/damaged-wal.md
      - operations/questions.md
      - operations/status.md
      - operations/doctor.md
      - operations/support-bundle.md
      - operations/usage.md
      - operations/clients.md
      - operations/history.md
      - operations/console.md
      - operations/monitoring.md
      - operations/slow-requests.md
      - operations/audit-log.md
      - operations/tracing.md
      - operations/client-limits.md
      - operations/proxy.md
      - operations/troubleshooting.md
  - Backups:
      - backups/index.md
      - backups/tutorial.md
      - backups/kubeadm.md
      - backups/targets.md
      - backups/s3.md
      - backups/s3-credentials.md
      - backups/s3-providers.md
      - backups/immutable.md
      - backups/commands.md
      - backups/verify.md
      - backups/restore.md
      - backups/point-in-time.md
      - backups/undelete.md
      - backups/undelete-namespace.md
      - backups/histories.md
  - Concepts:
      - concepts/data-model.md
      - concepts/guarantees.md
      - concepts/compression.md
      - concepts/how-it-is-tested.md
      - concepts/failure-handling.md
      - concepts/threat-model.md
  - Benchmarks: benchmarks.md
  - Reference:
      - reference/flags.md
      - reference/configuration.md
      - reference/metrics.md
      - reference/cli.md
      - reference/mainstayctl.md
      - reference/mainstayutl.md
      - reference/mainstay-proxy.md
      - reference/api.md
      - reference/limits.md
      - reference/etcd-differences.md
      - reference/glossary.md
  - Internals:
      - architecture.md
      - internals/source-layout.md
      - internals/life-of-a-put.md
      - internals/request-flows.md
      - internals/threads.md
      - internals/inline-execution.md
      - internals/grpc.md
      - internals/raft.md
      - internals/storage-engine.md
      - internals/watch.md
      - internals/on-disk-format.md
      - internals/backup-format.md
      - internals/peer-protocol.md
      - internals/testing.md
      - internals/interoperability.md
      - internals/simulator.md
      - internals/simulator-backups.md
      - internals/failpoints.md
      - internals/power-cuts.md
      - internals/fault-testing.md
      - internals/rejoin-model.md
      - internals/dependencies.md
      - Design decisions:
          - internals/decisions/index.md
          - internals/decisions/network.md
          - internals/decisions/tls.md
          - internals/decisions/threads.md
          - internals/decisions/replication.md
          - internals/decisions/storage.md
          - internals/decisions/key-index.md
          - internals/decisions/snapshots.md
          - internals/decisions/repair.md
          - internals/decisions/backups.md
          - internals/decisions/migration.md
          - internals/decisions/operations.md
  - Contributing: CONTRIBUTING.md
  - Security policy: SECURITY.md
  - Changelog: changelog.md
