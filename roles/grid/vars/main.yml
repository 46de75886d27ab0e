---
__grid_jobs: /srv/batch/.grid
__grid_logins: "{{ grid_accounts | map(attribute='name') | map('regex_replace', '^', 'grid-') | list }}"
__grid_claim: '[A-Za-z0-9_.:/@+=~%|#-]+\Z'
