package stack

import "github.com/homelabops/terraform-provider-homelabops/internal/server/plan"

// checkVPNs returns an error if the user creates or edits a VPN client that has no health check. The services on its network would start before its
// tunnel is up, and connect directly.
func (f facts) checkVPNs() error {
	if f.change.Unattended || f.change.RestoresBackup || f.change.usesRestorePoint() {
		return nil
	}
	for _, s := range f.change.remainingServices() {
		image := f.images[s.Name]
		if s.Plan.Has(plan.Create, plan.Replace) && image.Digest != "" && f.builder.withOverrides(*s.compose).LacksTunnelCheck(image) {
			return refuse("the services on the network of %s could start before its tunnel is up, and then connect directly. "+
				"Give it a health check that passes only when the tunnel works, such as:\n\n"+
				`  overrides = { %[1]q = { health = { exec = { command = ["test", "-e", "/sys/class/net/tun0"] } } } }`, s.Name)
		}
	}
	return nil
}
