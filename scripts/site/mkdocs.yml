# scripts/docs builds this. hooks.py takes the navigation from docs/README.md.
site_name: Vencejo
site_description: A clustered real-time message broker in a single binary, for browsers, backends and Redis clients.
docs_dir: ../../docs
site_dir: ../../.build/site
dev_addr: 127.0.0.1:8800
use_directory_urls: false
hooks: [hooks.py]

strict: true
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

theme:
  name: material
  font: false  # the site loads nothing from other hosts
  features: [content.code.copy, navigation.footer, search.highlight]
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default, primary: black}
    - {media: "(prefers-color-scheme: dark)", scheme: slate, primary: black}

plugins:
  - search:
      separator: '[\s\-_.,:;=/()\[\]"]+'
      # By default, one word in a title outranks all words in a text.
      fields: {title: {boost: 3}, text: {boost: 1}}

markdown_extensions:
  - sane_lists  # numbered steps go on after a code block
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      toc_depth: 3
      # The same anchors as on GitHub
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}
