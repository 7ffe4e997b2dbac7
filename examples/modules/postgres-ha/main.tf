# Patroni uses etcd to elect the primary.
resource "homelabops_app" "dcs" {
  name          = "${var.name}-dcs"
  type          = "etcd"
  image         = var.images.etcd
  version       = var.versions.etcd
  replicas      = var.replicas.etcd
  network       = var.network
  cluster_group = var.cluster_group
  rollout       = var.rollout

  params = { auto_compaction = "1h" }
}

# One primary and its standbys. Patroni assigns the roles.
resource "homelabops_app" "db" {
  name          = "${var.name}-db"
  type          = "postgres"
  image         = var.images.postgres
  version       = var.versions.postgres
  replicas      = var.replicas.postgres
  network       = var.network
  cluster_group = var.cluster_group
  rollout       = var.rollout

  upstreams = { dcs = { app = homelabops_app.dcs.id } }
  params    = { for name, value in local.params : name => value if value != null }

  command      = var.command
  files        = var.files
  limits       = var.limits
  stop_timeout = var.stop_timeout

  backup        = var.backup
  restore_point = var.restore_point

  volumes = {
    data = {
      path = "/var/lib/postgresql/data"
      size = var.volume_size
      pool = var.volume_pool
    }
  }

  secrets_wo         = { for name, value in var.passwords : name => value if value != null }
  secrets_wo_version = var.passwords_version
}

# The writer port routes to the primary, the reader port to the standbys. The proxies ask Patroni for the roles.
resource "homelabops_app" "proxy" {
  name          = "${var.name}-proxy"
  type          = "haproxy"
  image         = var.images.haproxy
  version       = var.versions.haproxy
  replicas      = var.proxy_nodes == null ? tostring(var.replicas.haproxy) : "per-node"
  nodes         = var.proxy_nodes
  stable_name   = var.stable_names ? true : null
  network       = var.network
  cluster_group = var.proxy_nodes == null ? var.cluster_group : null
  rollout       = var.rollout

  upstreams = { db = { app = homelabops_app.db.id } }

  params = {
    frontends = [
      { name = "writer", port = var.ports.writer, mode = "tcp", upstream = "db", upstream_port = 5432, check = { type = "patroni", role = "primary" } },
      { name = "readers", port = var.ports.readers, mode = "tcp", upstream = "db", upstream_port = 5432, check = { type = "patroni", role = "replica" }, balance = "leastconn" },
    ]
  }

  ports   = var.proxy_nodes == null ? null : [for port in values(var.ports) : "${port}:${port}"]
  devices = local.lan == null ? null : { eth1 = { type = "nic", nictype = "macvlan", parent = local.lan, name = "eth1" } }

  endpoint = var.endpoint == null ? null : {
    listen_address = var.endpoint.listen_address
    ports          = [{ listen = var.ports.writer }, { listen = var.ports.readers }]

    vrrp = var.endpoint.vrrp == null ? null : {
      router_id     = var.endpoint.vrrp.router_id
      prefix_length = var.endpoint.vrrp.prefix_length
      interface     = local.lan == null ? null : "eth1"
    }
  }
}

locals {
  lan = try(var.endpoint.vrrp.parent, null)

  # Those that are null are left out, so that they keep the defaults of the type.
  params = {
    postgresql         = var.postgresql
    bin_dir            = var.bin_dir
    database           = var.database
    pg_hba             = var.pg_hba
    synchronous_strict = var.synchronous_strict
    ttl                = var.ttl
    loop_wait          = var.loop_wait
    retry_timeout      = var.retry_timeout
  }
}
