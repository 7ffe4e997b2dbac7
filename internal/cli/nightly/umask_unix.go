//go:build unix

package nightly

import (
	"syscall"
)

// KeepFilesPrivate hides the new files of this process and its children, such as Terraform's state, from other users.
func KeepFilesPrivate() { syscall.Umask(0o077) }
