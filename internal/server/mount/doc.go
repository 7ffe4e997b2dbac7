// Package mount inspects the mounts of containers. Mainly, it checks that a container's processes can see its volumes, disks and files: a mount hides
// everything below its path, and Incus, LXC and the container's init all add mounts of their own. It also measures the free space of mounts.
package mount
