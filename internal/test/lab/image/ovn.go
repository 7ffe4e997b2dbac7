//go:build linux

package image

// OVN returns the recipe for the programs of OVN and Open vSwitch. They run in tools/incus7, with its C library.
func OVN() Recipe {
	return Recipe{
		Name: "ovn", Suite: "trixie", Description: "OVN of Debian trixie",
		Packages: []string{"ovn-host", "ovn-central", "openvswitch-switch"},
		Without:  []string{"libc6", "python3*", "libpython3*", "kmod", "procps", "openssl", "uuid-runtime", "tzdata"},
	}
}
