variable "name" {
  description = "Prefix of the names of the three Apps: <name>-dcs, <name>-db and <name>-proxy."
  type        = string
  default     = "pg"
}

variable "images" {
  description = "Images of the three Apps. Change one at a time."
  type = object({
    etcd     = string
    postgres = string
    haproxy  = string
  })
}

variable "versions" {
  description = "Versions of the software in the images. Set them if the image names don't contain the versions: otherwise etcd and PostgreSQL can't be updated."
  type = object({
    etcd     = optional(string)
    postgres = optional(string)
    haproxy  = optional(string)
  })
  default = {}
}

variable "replicas" {
  description = "Number of replicas of the three Apps. Three replicas of etcd and PostgreSQL tolerate the loss of one."
  type = object({
    etcd     = optional(number, 3)
    postgres = optional(number, 3)
    haproxy  = optional(number, 2)
  })
  default = {}
}

variable "passwords" {
  description = "Passwords of PostgreSQL's superuser and replication user, of Patroni's REST API, and of the owner of database."
  type = object({
    superuser   = string
    replication = string
    restapi     = string
    owner       = optional(string)
  })
  ephemeral = true # not stored in the state or plan
}

variable "passwords_version" {
  description = "Increase this after you have changed passwords. The running servers get them without a restart."
  type        = number
  default     = 1
}

variable "database" {
  description = "Name of a database for your application, and of a role that owns it and is no superuser. Requires passwords.owner."
  type        = string
  default     = null
}

variable "backup" {
  description = "Backups of PostgreSQL, as in homelabops_app. etcd and the proxies need none."
  type = object({
    to            = string
    also_to       = optional(list(string))
    restore       = optional(string)
    from          = optional(string)
    drill_every   = optional(string)
    accept_damage = optional(string)
    pin_images    = optional(bool)
  })
  default = null
}

variable "restore_point" {
  description = "Moment, backup or restore point to which PostgreSQL returns, as in homelabops_app."
  type        = string
  default     = null
}

variable "postgresql" {
  description = "PostgreSQL settings, as in postgresql.conf."
  type        = map(string)
  default     = {}
}

variable "pg_hba" {
  description = "Lines of pg_hba.conf. By default, each role may connect from anywhere with its password."
  type        = list(string)
  default     = null
}

variable "synchronous_strict" {
  description = "Whether commits wait while no standby is available."
  type        = bool
  default     = null
}

variable "ttl" {
  description = "How long the primary may be silent before a failover. It must be at least loop_wait + 2 × retry_timeout."
  type        = string
  default     = null
}

variable "loop_wait" {
  description = "Time between two of Patroni's checks."
  type        = string
  default     = null
}

variable "retry_timeout" {
  description = "How long Patroni retries etcd and PostgreSQL before the primary steps down."
  type        = string
  default     = null
}

variable "limits" {
  description = "Incus limits of each PostgreSQL replica, such as memory."
  type        = map(string)
  default     = null
}

variable "stop_timeout" {
  description = "Time for a clean stop of a PostgreSQL replica."
  type        = string
  default     = null
}

variable "command" {
  description = "Command of the PostgreSQL replicas, for a container image whose own command starts no Patroni."
  type        = list(string)
  default     = null
}

variable "files" {
  description = "Files of the PostgreSQL replicas, as in homelabops_app."
  type = map(object({
    content        = optional(string)
    content_base64 = optional(string)
    mode           = optional(string)
    uid            = optional(number)
    gid            = optional(number)
  }))
  default = null
}

variable "bin_dir" {
  description = "Folder of PostgreSQL's programs in the image. Debian's packages use /usr/lib/postgresql/<major>/bin."
  type        = string
  default     = "/usr/lib/postgresql/bin"
}

variable "volume_size" {
  description = "Size of each PostgreSQL replica's volume."
  type        = string
  default     = "20GiB"
}

variable "volume_pool" {
  description = "Storage pool of the volumes. Defaults to the pool of the root disk."
  type        = string
  default     = null
}

variable "endpoint" {
  description = "Stable address of the proxies. On a cluster, vrrp is required. Its parent is the nodes' interface on the LAN, unless network is the LAN."
  type = object({
    listen_address = string
    vrrp           = optional(object({ router_id = number, prefix_length = number, parent = optional(string) }))
  })
  default = null
}

variable "proxy_nodes" {
  description = "Nodes that each run a proxy and publish its ports. This takes the place of replicas.haproxy."
  type        = set(string)
  default     = null
}

variable "stable_names" {
  description = "Whether the proxies keep their host names, which the output hosts then gives to other Apps."
  type        = bool
  default     = false
}

variable "ports" {
  description = "Ports of the proxies for writes and reads."
  type        = object({ writer = optional(number, 5432), readers = optional(number, 5433) })
  default     = {}
}

variable "network" {
  description = "Network of all instances. On a cluster, name a homelabops_network. Defaults to the network in the profiles."
  type        = string
  default     = null
}

variable "cluster_group" {
  description = "Cluster group whose nodes run the replicas. Defaults to all nodes."
  type        = string
  default     = null
}

variable "rollout" {
  description = "Rollout settings of all three Apps, as in homelabops_app."
  type = object({
    min_healthy_time = optional(string)
    healthy_deadline = optional(string)
    settle_time      = optional(string)
    drain_timeout    = optional(string)
    allow_downtime   = optional(bool) # for a major upgrade of PostgreSQL
    allow_reindex    = optional(bool) # for an image that sorts text differently
    keep_old_for     = optional(string)
  })
  default = {}
}
