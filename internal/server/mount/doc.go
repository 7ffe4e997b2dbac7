// Package mount checks that a container's processes see its volumes, disks and files. A mount hides everything below its path, and
// Incus, LXC and the container's init all add mounts of their own.
package mount
