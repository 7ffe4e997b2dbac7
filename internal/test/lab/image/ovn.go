//go:build linux

package image

// OVN returns the recipe for the programs of OVN and Open vSwitch. The image is never started: tests unpack it and run the programs inside
// tools/incus7, the isolated test environment. They use that environment's C library, so the recipe omits libc6.
func OVN() Recipe {
	return Recipe{
		Name: "ovn", Suite: "trixie", Description: "OVN of Debian trixie",
		Packages: []string{"ovn-host", "ovn-central", "openvswitch-switch"},
		Without:  []string{"libc6", "python3*", "libpython3*", "kmod", "procps", "openssl", "uuid-runtime", "tzdata"},
	}
}
