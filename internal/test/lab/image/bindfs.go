//go:build linux

package image

// Bindfs returns the recipe for a file system in user space, which a test copies to the emulated server.
func Bindfs() Recipe {
	return Recipe{Name: "bindfs", Suite: "trixie", Description: "Debian trixie with bindfs", Packages: []string{"bindfs"}}
}
