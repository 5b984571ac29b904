# Three nodes on one machine, for clients on that machine. docs/operate/deploy.md says how to make the image and the two secrets.
name: kotoba

x-node: &node
  image: ${KOTOBA_IMAGE:-kotoba-cluster:0.3.0}
  environment:
    KOTOBA_PEERS: node1:8080,node2:8080,node3:8080
    KOTOBA_BOLT_ADDRESS: 0.0.0.0:7687
    KOTOBA_CLUSTER_SECRET_FILE: /run/secrets/cluster-secret
    KOTOBA_ADMIN_PASSWORD_FILE: /run/secrets/admin-password
    KOTOBA_ARCHIVE: /var/lib/kotoba-archive
    KOTOBA_ARCHIVE_KEEP: 7d
    KOTOBA_AUDIT_LOG: "-"
    KOTOBA_WHEN_REMOVED: wait
  secrets: [cluster-secret, admin-password]
  healthcheck:
    test: [CMD, curl, -fsS, "http://127.0.0.1:8080/readyz"]
    interval: 5s
    timeout: 5s
    start_period: 2m
  restart: unless-stopped
  stop_grace_period: 60s
  # The default memory limits of statements follow this.
  mem_limit: 2g
  # Unlike the default driver, this one rotates its files.
  logging: {driver: local}
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

services:
  node1:
    <<: *node
    command: [--node-id=node1, "--advertised-address=node1:8080", "--bolt-advertised-address=127.0.0.1:7687"]
    ports: ["127.0.0.1:8080:8080", "127.0.0.1:7687:7687"]
    volumes: ["node1:/var/lib/kotoba", "archive:/var/lib/kotoba-archive"]
  node2:
    <<: *node
    command: [--node-id=node2, "--advertised-address=node2:8080", "--bolt-advertised-address=127.0.0.1:7688"]
    ports: ["127.0.0.1:8081:8080", "127.0.0.1:7688:7687"]
    volumes: ["node2:/var/lib/kotoba", "archive:/var/lib/kotoba-archive"]
  node3:
    <<: *node
    command: [--node-id=node3, "--advertised-address=node3:8080", "--bolt-advertised-address=127.0.0.1:7689"]
    ports: ["127.0.0.1:8082:8080", "127.0.0.1:7689:7687"]
    volumes: ["node3:/var/lib/kotoba", "archive:/var/lib/kotoba-archive"]

volumes:
  node1:
  node2:
  node3:
  archive:

secrets:
  cluster-secret:
    file: ${KOTOBA_SECRETS:?set it to the directory with cluster-secret and admin-password}/cluster-secret
  admin-password:
    file: ${KOTOBA_SECRETS}/admin-password
