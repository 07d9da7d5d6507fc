# The documentation as a site: `make docs` writes it to site/.
site_name: Kilolock
site_description: Terraform and OpenTofu state as rows in PostgreSQL

docs_dir: docs
site_dir: site
# So that the pages also work without a web server.
use_directory_urls: false
exclude_docs: theme/
strict: true
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

hooks: [docs/theme/hooks.py]

nav:
  - Start: README.md
  - Tutorial: tutorial.md
  - How to:
      - Use the backend: http-backend.md
      - Migrate states: migrate.md
      - Run in CI: ci.md
      - Use Terragrunt: terragrunt.md
      - Use OpenTofu: opentofu.md
      - Scoped plans: scoped-plans.md
      - Plan only what changed: changed-plans.md
      - Split a state: split-a-state.md
      - Find drift: refresh.md
      - Query with SQL: query.md
      - Connect a BI tool: bi-tools.md
      - Read outputs: outputs.md
      - Remove old versions: old-versions.md
  - Run a server:
      - Security: security.md
      - OpenID Connect: oidc.md
      - Reverse proxy: reverse-proxy.md
      - PostgreSQL: postgresql.md
      - Health checks: doctor.md
      - Backups: backup.md
      - Monitoring: monitoring.md
      - Scaling: scaling.md
      - Automatic failover: high-availability.md
      - Upgrades: upgrade.md
      - Reliability: reliability.md
      - Measurements: performance.md
  - Look it up:
      - The command line: cli.md
      - TLS, proxies and retries: network.md
      - All options: commands.md
      - Views and functions: sql.md
      - The protocol: protocol.md
      - Limits: limits.md
      - Architecture: architecture.md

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
      toggle: {icon: material/theme-light-dark, name: "Colours: those of your system"}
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
