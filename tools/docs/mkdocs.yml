# The manual as a website; scripts/docs.sh builds it. The navigation comes from docs/README.md.
site_name: Taskraft
site_description: A highly available task queue in one binary
docs_dir: ../../docs
site_dir: ../../.data/site
use_directory_urls: false
strict: true
hooks: [hooks.py, typescript_api.py]
watch: [../../README.md, ../../ARCHITECTURE.md, ../../CONTRIBUTING.md, ../../CHANGELOG.md]

# The site loads nothing from other hosts: no web fonts, and no repo_url, whose widget calls GitHub.
theme:
  name: material
  font: false
  custom_dir: theme
  icon:
    logo: material/tray-full
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
  features:
    - content.code.copy
    - content.tabs.link
    - navigation.footer
    - navigation.tabs
    - search.highlight
extra_css: [manual.css]
extra_javascript: [questions.js]

plugins:
  - search:
      pipeline: [stemmer, stopWordFilter, trimmer]
      separator: '[\s\-,:=/()\[\]"]+|\.(?!\d)'
      fields:
        title: {boost: 2}
  - mkdocstrings:
      handlers:
        python:
          paths: [../../sdk/python]
          options:
            allow_inspection: false
            extensions: [../lint/blocking_twins.py]
            filters: ["!^_"]
            inherited_members: true
            merge_init_into_class: true
            separate_signature: true
            show_bases: false
            show_root_heading: true
            show_signature_annotations: true
            show_source: false

markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - pymdownx.tabbed:
      alternate_style: true
  - toc:
      permalink: true
      toc_depth: 3
      # The same anchors as on GitHub.
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn
not_in_nav: |
  /adr/0*.md
  /project/
