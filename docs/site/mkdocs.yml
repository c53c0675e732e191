# For `make docs`. hooks.py takes the menu from the index, docs/README.md.
site_name: paxfs
docs_dir: ..
use_directory_urls: false
theme:
  name: readthedocs
  highlightjs: false
  navigation_depth: 2
extra_css: [site/manual.css]
hooks: [hooks.py]
