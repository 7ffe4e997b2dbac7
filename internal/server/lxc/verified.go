package lxc

import (
	"crypto/sha256"
	"fmt"
	"strconv"
	"strings"
)

// verifiedRun is the start of a script for StartHook, and also works with BusyBox.
//
// The container can modify its files, so the script runs only a private copy whose digest it has verified. It opens the file before the
// container runs, because the container could replace the file with a symbolic link.
//
// The copy goes into the storage pool's folder, because other folders are often mounted noexec. On ZFS and LVM, that folder is on the system disk. If it
// is noexec too, the copy goes next to the container's root folder, where it keeps the container's disk busy a moment longer. To detect noexec, the
// script executes the still empty copy, because BusyBox's `test -x` ignores noexec.
const verifiedRun = `PATH=SEARCH;
	root=${LXC_ROOTFS_PATH#dir:};
	file=$rootFILE;
	run() {
		for folder in "${root%/containers/*}" "${root%/*}"; do
			copy=$(mktemp "$folder/NAME.XXXXXX") && chmod 700 "$copy" || return;
			"$copy" 2>/dev/null && break;
			rm "$copy";
		done;
		head -c SIZE <&3 >"$copy" && echo "DIGEST *$copy" | sha256sum -c >/dev/null && chmod 500 "$copy" && env -i PATH=$PATH "$copy" ARGUMENTS;
		rm -f "$copy";
	};
	[ -f "$file" ] && [ ! -h "$file" ] || exit 0;
	exec 3<"$file" </dev/null >/dev/null 2>&1;
`

// Program is an executable in a container's root folder that a hook runs on the server.
type Program struct {
	Path    string // in the root folder itself, because the container could replace any other folder with a link
	Content string
	Name    string // the beginning of the name under which it runs
	Search  string // the value of PATH
}

// DefineRun returns the start of a script for StartHook. It defines the shell function `run`, which runs the program with the arguments, and ends the script
// if the program is missing. arguments is shell code, and can use the variable root, the container's root folder.
func (p Program) DefineRun(arguments string) string {
	return strings.NewReplacer(
		"SEARCH", p.Search, "FILE", p.Path, "NAME", p.Name, "ARGUMENTS", arguments,
		"SIZE", strconv.Itoa(len(p.Content)), "DIGEST", p.Digest(),
	).Replace(verifiedRun)
}

// Digest returns the SHA-256 hash that the script expects.
func (p Program) Digest() string { return fmt.Sprintf("%x", sha256.Sum256([]byte(p.Content))) }
