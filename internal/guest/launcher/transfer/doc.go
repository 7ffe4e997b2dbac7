// Package transfer fills an empty folder from another folder or from a tar file, and preserves owners, modes, links, extended attributes and times. It runs
// inside an unprivileged container, as part of the launcher.
package transfer
