# The documentation as a site: `make docs` writes it to site/.
site_name: Kilolock
site_description: Terraform and OpenTofu state as rows in PostgreSQL

docs_dir: docs
site_dir: site
# So that the pages also work without a web server.
use_directory_urls: false
exclude_docs: |
  theme/
  generators/
# Only an error message and upgrade.md lead here.
not_in_nav: operate/upgrade-format-1.md
strict: true
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

# The hooks build `nav` from the tables of pages in docs/README.md.
hooks: [docs/theme/hooks.py]

theme:
  name: material
  custom_dir: docs/theme
  font: false
  logo: icon.svg
  favicon: icon.svg
  features:
    - content.code.copy
    - navigation.sections
    - navigation.footer
    - search.highlight
    - toc.follow
  palette:
    - media: "(prefers-color-scheme)"
      primary: custom
      accent: custom
      toggle: {icon: material/theme-light-dark, name: "Colours: system default"}
    - media: "(prefers-color-scheme: light)"
      scheme: default
      primary: custom
      accent: custom
      toggle: {icon: material/weather-sunny, name: "Colours: light"}
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      primary: custom
      accent: custom
      toggle: {icon: material/weather-night, name: "Colours: dark"}

extra:
  generator: false
extra_css: [site.css]

plugins:
  - search

markdown_extensions:
  - tables
  - pymdownx.superfences:
      custom_fences:
        - name: diagram
          class: diagram
          format: !!python/name:pymdownx.superfences.fence_code_format
  - pymdownx.highlight
  - toc:
      permalink: true
      # The anchors are those of GitHub.
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}
