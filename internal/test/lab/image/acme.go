//go:build linux

package image

// currentCaddy returns the recipe for an image with Caddy 2.11 or later. The lab's other Caddy images contain Debian's Caddy 2.6, regardless of
// their tag.
func currentCaddy() Recipe {
	recipe := officialCaddy("2.11.2", "")
	recipe.Suite = "trixie-backports"
	return recipe
}

// officialPebble returns the recipe for https://github.com/letsencrypt/pebble, an ACME server for tests. Pebble's deliberate random delays and
// errors are turned off.
func officialPebble() Recipe {
	return Recipe{
		Name: "official-pebble", Version: "2.6", Suite: "trixie", Description: "ACME server for tests", Packages: []string{"pebble"},
		Official: &Official{
			Repository: "letsencrypt/pebble", Tag: "2.6", Busybox: true,
			Config: Config{
				Cmd: []string{"pebble", "-config", "/pebble.json"},
				Env: []string{defaultPath, "PEBBLE_VA_NOSLEEP=1", "PEBBLE_WFE_NONCEREJECT=0"},
			},
		},
	}
}
