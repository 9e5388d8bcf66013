"""Makes MkDocs read the pages from the directory that holds mkdocs.yml."""

import os


def on_config(config):
    config['docs_dir'] = os.path.dirname(config['config_file_path'])
    return config
