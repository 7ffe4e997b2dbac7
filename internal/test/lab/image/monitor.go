//go:build linux

package image

// monitorImages returns the recipes for two Debian packages: the notification server ntfy, and dnsmasq as the DNS
// server of a home network. Each image has the tags 1 and 2.
func monitorImages() []Recipe {
	newRecipe := func(name, packageName string, command ...string) Recipe {
		return Recipe{
			Name: "official-" + name, Version: "1", Suite: "trixie", Description: name + " of Debian", Packages: []string{packageName},
			Without: []string{"systemd*"},
			Official: &Official{
				Repository: "example/" + name, Tag: "1", Busybox: true, Config: Config{Entrypoint: command, Env: []string{defaultPath}},
				Releases: map[string][]string{"2": {"RELEASE=2"}},
			},
		}
	}
	return []Recipe{newRecipe("ntfy", "ntfy", "ntfy"), newRecipe("dnsmasq", "dnsmasq-base", "dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv")}
}
