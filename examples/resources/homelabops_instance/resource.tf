# A Debian container with its data on a volume.
resource "homelabops_instance" "nas" {
  name        = "nas"
  description = "File server"
  image       = "images:debian/13"
  limits      = { memory = "256MiB" }
  environment = { TZ = "Europe/Berlin" }

  # The volume survives updates and the deletion of the instance.
  volumes = { data = { path = "/srv", size = "1GiB" } }

  health = { exec = { command = ["test", "-w", "/srv"] } }

  # Only one instance can use the volume: an update stops the old instance before it starts the new one.
  # It also deletes the old root disk, which the plan refuses unless discard allows it.
  rollout = { allow_downtime = true, discard = ["/"] }
}

# Without volumes, an update starts the new instance first and keeps the downtime short.
resource "homelabops_instance" "shell" {
  name    = "shell"
  image   = "images:debian/13"
  rollout = { discard = ["/"] }
}
