# The manual as a site; scripts/manual builds it. The hooks make the paths of pages relative to the
# repository, expand `*` in the navigation, and check links and anchors.
site_name: causet
site_description: A leaderless key-value store with causal consistency
site_dir: target/manual
use_directory_urls: false
hooks: [scripts/manual-site/hooks.py]
watch: [README.md, CONTRIBUTING.md, CHANGELOG.md, SECURITY.md, examples]

theme:
  name: material
  custom_dir: scripts/manual-site/theme
  font: false # The theme would load its fonts from another host.
  features: [content.code.copy, navigation.footer, search.highlight]
  palette:
    - { media: "(prefers-color-scheme)" } # Without it, the scheme of the first visit would stay.
    - { media: "(prefers-color-scheme: light)", scheme: default }
    - { media: "(prefers-color-scheme: dark)", scheme: slate }

plugins:
  - search:
      # Punctuation separates words too, so that a search finds commands and flags within code.
      separator: '[\s\-,:;=/()\[\]"]+'

validation:
  nav:
    omitted_files: warn

nav:
  - Home: README.md
  - docs/tutorial.md
  - docs/guarantees.md
  - docs/glossary.md
  - Use it as Redis:
      - docs/guides/redis.md
      - docs/guides/redis-production.md
      - docs/guides/queues.md
      - docs/guides/move-from-redis.md
      - examples/regions/README.md
  - Write a program:
      - docs/guides/web.md
      - docs/guides/clients.md
      - docs/guides/python.md
      - docs/guides/asyncio.md
      - docs/guides/rust.md
      - docs/guides/javascript.md
      - docs/guides/modelling.md
      - docs/guides/watch.md
      - examples/board/README.md
  - Run a cluster:
      - docs/guides/deploy.md
      - docs/guides/kubernetes.md
      - docs/guides/console.md
      - docs/guides/security.md
      - docs/guides/operate.md
      - docs/guides/outages.md
      - docs/guides/shards.md
      - docs/guides/regions.md
      - docs/guides/backup.md
      - docs/guides/upgrades.md
      - docs/guides/import.md
      - docs/guides/verify.md
  - Reference:
      - docs/reference/http.md
      - docs/reference/admin-api.md
      - docs/reference/redis.md
      - docs/reference/cli.md
      - docs/reference/settings.md
      - docs/reference/metrics.md
      - docs/reference/cookie.md
      - docs/reference/limits.md
      - docs/reference/performance.md
  - Internals:
      - docs/internals/architecture.md
      - docs/internals/protocol.md
      - docs/internals/storage.md
      - docs/internals/bounds.md
      - docs/internals/compound-faults.md
      - docs/internals/status.md
      - docs/internals/testing.md
      - docs/internals/checkers.md
      - Decisions:
          - docs/internals/adr/README.md
          - docs/internals/adr/0*.md
  - Project:
      - CONTRIBUTING.md
      - CHANGELOG.md
      - SECURITY.md
