# The manual as a site; scripts/manual builds it. The hooks make the paths of pages relative to the
# repository, expand `*` in the navigation, check links and anchors, and write the redirects.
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
  - Start:
      - docs/tutorial.md
      - docs/guides/redis.md
      - docs/guarantees.md
  - Redis:
      - docs/guides/redis-production.md
      - docs/guides/grow.md
      - docs/guides/frameworks.md
      - docs/guides/failures.md
      - docs/guides/move-from-redis.md
  - HTTP:
      - docs/guides/modelling.md
      - docs/guides/clients.md
  - Operate:
      - docs/guides/deploy.md
      - docs/guides/security.md
      - docs/guides/monitor.md
      - docs/guides/operate.md
      - docs/guides/backup.md
  - Reference:
      - docs/reference/http.md
      - docs/reference/redis.md
      - docs/reference/settings.md
      - docs/reference/limits.md
      - docs/reference/performance.md
  - Libraries and examples:
      - clients/README.md
      - clients/python/README.md
      - clients/python/web.md
      - clients/js/README.md
      - clients/rust/README.md
      - clients/cookie.md
      - examples/regions/README.md
      - examples/board/README.md
  - Internals:
      - docs/internals/*.md
      - Decisions:
          - docs/internals/adr/README.md
          - docs/internals/adr/0*.md
  - Project:
      - CONTRIBUTING.md
      - CHANGELOG.md
      - SECURITY.md

extra:
  # Pages of earlier releases, and the pages that have their content now.
  redirects:
    docs/glossary.md: docs/guarantees.md#terms
    docs/guides/asyncio.md: clients/python/README.md
    docs/guides/console.md: docs/guides/monitor.md#console
    docs/guides/import.md: docs/reference/settings.md#import
    docs/guides/javascript.md: clients/js/README.md
    docs/guides/kubernetes.md: deploy/kubernetes/README.md
    docs/guides/outages.md: docs/guides/operate.md#outages
    docs/guides/python.md: clients/python/README.md
    docs/guides/queues.md: docs/guides/frameworks.md#job-queues
    docs/guides/regions.md: docs/guides/deploy.md#several-regions
    docs/guides/rust.md: clients/rust/README.md
    docs/guides/shards.md: docs/guides/operate.md#shards
    docs/guides/upgrades.md: docs/guides/backup.md#upgrade
    docs/guides/verify.md: docs/reference/settings.md#verify
    docs/guides/watch.md: docs/guides/modelling.md#watches
    docs/guides/web.md: docs/guides/clients.md#middleware
    docs/reference/admin-api.md: docs/reference/http.md#membership
    docs/reference/cli.md: docs/reference/settings.md#selecting-a-node
    docs/reference/cookie.md: clients/cookie.md
    docs/reference/metrics.md: docs/reference/limits.md#metrics
