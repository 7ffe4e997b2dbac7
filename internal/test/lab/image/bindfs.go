//go:build linux

package image

// Bindfs returns the recipe for an image with bindfs, a FUSE file system. A test copies the program from this image to the emulated server (see
// lab.Host).
func Bindfs() Recipe {
	return Recipe{Name: "bindfs", Suite: "trixie", Description: "Debian trixie with bindfs", Packages: []string{"bindfs"}}
}
