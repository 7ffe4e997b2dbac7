variable "name" {
  description = "Name of the App, of its database and of its database user. The database host is <name>-db."
  type        = string
}

variable "image" {
  description = "Image of the application."
  type        = string
}

variable "replicas" {
  description = "Number of replicas of the application."
  type        = number
  default     = 1

  validation {
    condition     = var.replicas == 1 || length(var.volumes) == 0
    error_message = "Each replica would have its own data. With volumes, run one replica."
  }
}

variable "restore_database" {
  description = "Whether a rollback also restores the database. Each update then has downtime."
  type        = bool
  default     = true
}

variable "restore_point" {
  description = "Restore point to which the application and its database return. Set it together with the image of that time."
  type        = string
  default     = null
}

variable "port" {
  description = "HTTP port of the application."
  type        = number
}

variable "health_path" {
  description = "Path for health checks. Choose a path that uses the database. Defaults to the check of the image."
  type        = string
  default     = null
}

variable "volumes" {
  description = "Folders with data, by volume name. Adding the first or removing the last forces a new App."
  type        = map(object({ path = string, size = optional(string), uid = optional(number), mode = optional(string) }))
  default     = {}
}

variable "environment" {
  description = "Environment variables of the application."
  type        = map(string)
  default     = {}
}

variable "domain" {
  description = "Domain of the application."
  type        = string
}

variable "site_config" {
  description = "More directives for the site in Caddy, such as \"tls internal\"."
  type        = string
  default     = null
}

variable "listen_address" {
  description = "IP address of the proxy. The default publishes the ports 80 and 443 of the server. With null, the module creates no proxy."
  type        = string
  default     = "0.0.0.0"
}

variable "network" {
  description = "Network of all instances. On a cluster, name a homelabops_network. Defaults to the network in the profiles."
  type        = string
  default     = null
}

variable "proxy_nodes" {
  description = "Nodes that each run a proxy. Defaults to one proxy on any node."
  type        = set(string)
  default     = null
}

variable "certificate_pool" {
  description = "Storage pool of the certificates. Proxies on several nodes share them only in a pool such as CephFS."
  type        = string
  default     = null
}

variable "database_password" {
  description = "Password of the database. The application finds it in /etc/homelab-ops/secrets/database."
  type        = string
  sensitive   = true
  ephemeral   = true
}

variable "secrets" {
  description = "Other secrets. The application finds them in /etc/homelab-ops/secrets/<name>."
  type        = map(string)
  default     = {}
  sensitive   = true
  ephemeral   = true
}

variable "secrets_version" {
  description = "Increase this to roll out changed secrets."
  type        = number
  default     = 1
}

variable "database_image" {
  description = "Image of PostgreSQL."
  type        = string
  default     = "postgres:17.10"
}

variable "database_size" {
  description = "Size of the database volume."
  type        = string
  default     = "20GiB"
}

variable "proxy_image" {
  description = "Image of Caddy."
  type        = string
  default     = "caddy:2.11.2"
}

variable "rollout" {
  description = "Rollout settings of all Apps, as in homelabops_app."
  type = object({
    min_healthy_time = optional(string)
    healthy_deadline = optional(string)
    settle_time      = optional(string)
    drain_timeout    = optional(string)
    early_clients    = optional(bool)
    discard          = optional(list(string))
  })
  default = {}
}
