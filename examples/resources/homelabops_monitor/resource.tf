resource "homelabops_monitor" "home" {
  name       = "home"
  ping_url   = "https://hc-ping.com/your-key" # notices a dead server
  notify_url = "https://ntfy.sh/your-topic"   # shows each report on your phone
}
