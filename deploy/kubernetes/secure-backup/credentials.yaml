# A merge patch would move CAUSET_NODE before the variable that it refers to.
- op: replace
  path: /spec/jobTemplate/spec/template/spec/containers/0/env/2/value
  value: https://causet-0.$(DOMAIN):8090,https://causet-1.$(DOMAIN):8090,https://causet-2.$(DOMAIN):8090
- op: add
  path: /spec/jobTemplate/spec/template/spec/containers/0/env/-
  value: {name: CAUSET_CA_FILE, value: /credentials/ca.pem}
- op: add
  path: /spec/jobTemplate/spec/template/spec/containers/0/env/-
  value: {name: CAUSET_TOKEN_FILE, value: /credentials/admin-token}
- op: add
  path: /spec/jobTemplate/spec/template/spec/containers/0/volumeMounts/-
  value: {name: credentials, mountPath: /credentials, readOnly: true}
- op: add
  path: /spec/jobTemplate/spec/template/spec/volumes/-
  value: {name: credentials, secret: {secretName: causet-backup, defaultMode: 0440}}
