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
