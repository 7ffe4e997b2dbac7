//go:build linux

package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/signal"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/launcher/transfer"
)

// The toolbox is a temporary container that contains only the launcher. The provider mounts volumes or folders of the server into it, and runs the
// subcommands in this file to inspect and copy their files. Package launcher documents each subcommand; see launcher.Toolbox.

// runToolbox runs a subcommand with its path, and exits. Without these two arguments, it is the container's process 1 and idles until it is stopped.
func runToolbox(arguments []string) {
	if len(arguments) != 2 {
		stop := make(chan os.Signal, 1)
		signal.Notify(stop, unix.SIGPWR, unix.SIGTERM)
		<-stop
	} else if err := runToolboxCommand(arguments[0], arguments[1]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// mayHaveFiles reports whether there is anything but folders at or below path, apart from lost+found. It also returns true if a folder can't be read.
func mayHaveFiles(path string) bool {
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		return false
	}
	return filepath.WalkDir(path, func(_ string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			return fs.ErrExist // ends the walk at the first file
		}
		if entry != nil && entry.Name() == "lost+found" {
			return fs.SkipDir
		}
		return err
	}) != nil
}

// runToolboxCommand runs one subcommand on a path.
func runToolboxCommand(tool, path string) error {
	unix.Umask(0)
	report := func(p launcher.Progress) { _ = json.NewEncoder(os.Stdout).Encode(p) } // progress is optional; the exit status reports the outcome
	switch tool {
	case launcher.Access:
		if unix.Access(path, unix.R_OK) != nil {
			fmt.Print(launcher.Unreadable)
		} else if err := unix.Access(path, unix.W_OK); err != nil && !errors.Is(err, unix.EROFS) {
			fmt.Print(launcher.Unwritable)
		}
		return nil
	case launcher.Nodes:
		return fs.WalkDir(os.DirFS(path), ".", func(name string, entry fs.DirEntry, err error) error {
			if err == nil && entry.Type()&(fs.ModeCharDevice|fs.ModeSymlink) != 0 {
				fmt.Println(name)
			}
			return err
		})
	case launcher.Enter: // makes the folder the container's root
		return unix.Mount(path, "/", "", unix.MS_BIND, "")
	case launcher.Mkdir:
		return os.MkdirAll(path, 0o755)
	case launcher.Provide:
		return errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.MkdirAll(path, 0o777))
	case launcher.Mark: // a mark is an empty folder whose name identifies the data in a shared volume
		return createMark(path)
	case launcher.Marks:
		return printMarks(path)
	case launcher.Rmdir:
		return unix.Rmdir(path)
	case launcher.Await:
		return awaitToolboxShare(path)
	case launcher.Missing:
		if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
			fmt.Print(launcher.Missing)
		}
		return nil
	case launcher.Readlink:
		target, _ := os.Readlink(path) // empty if the path is missing or is not a link
		fmt.Print(target)
		return nil
	case launcher.Clear:
		entries, err := os.ReadDir(path)
		for _, entry := range entries {
			err = errors.Join(err, os.RemoveAll(filepath.Join(path, entry.Name())))
		}
		return err
	case launcher.Empty:
		if !mayHaveFiles(path) {
			fmt.Print(launcher.Empty)
		}
		return nil
	case launcher.Copy:
		return transfer.Copy(launcher.Source, path, report)
	case launcher.Unpack:
		return transfer.Unpack(os.Stdin, path, report)
	}
	return fmt.Errorf("unknown command %q", tool)
}
