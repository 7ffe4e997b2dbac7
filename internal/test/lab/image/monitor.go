//go:build linux

package image

// monitorImages returns Debian's ntfy, and its dnsmasq as the name server of a home.
func monitorImages() []Recipe {
	one := func(name, packageName string, command ...string) Recipe {
		return Recipe{
			Name: "official-" + name, Version: "1", Suite: "trixie", Description: name + " of Debian", Packages: []string{packageName},
			Without: []string{"systemd*"},
			Official: &Official{
				Repository: "example/" + name, Tag: "1", Busybox: true, Config: Config{Entrypoint: command, Env: []string{defaultPath}},
				Releases: map[string][]string{"2": {"RELEASE=2"}},
			},
		}
	}
	return []Recipe{one("ntfy", "ntfy", "ntfy"), one("dnsmasq", "dnsmasq-base", "dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv")}
}
