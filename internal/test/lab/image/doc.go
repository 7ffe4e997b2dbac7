//go:build linux

// Package image builds small Incus images for the lab from Debian packages.
//
// The root file system contains the unpacked packages, a static busybox as init, and one service. apt resolves,
// downloads and verifies the packages. Neither a chroot nor maintainer scripts are needed. An image has a size of 10 to
// 40 MB, takes some seconds to build, and starts in one second. Images are cached.
//
// In an instance, init starts the service with the environment from Incus and restarts it when it exits. `incus stop`
// stops it gracefully.
package image
