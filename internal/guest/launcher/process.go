//go:build linux

package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// This file executes a command with the user, environment and restrictions that Docker would give it.

// switchUserCapabilities are the capabilities that a later `incus exec` needs to switch to the program's user. Process 1 must keep them in its bounding
// set, because LXC 6.0 gives `incus exec` only the capabilities that process 1 could get.
const switchUserCapabilities = 1<<unix.CAP_SETUID | 1<<unix.CAP_SETGID | 1<<unix.CAP_SETPCAP

// execCommand replaces the launcher process with a command. It first applies the user, working directory, environment variables and restrictions from the
// settings. It returns only after an error.
func execCommand(s launcher.Settings, command []string) error {
	passwd, _ := os.ReadFile("/etc/passwd") // an image may lack both files
	group, _ := os.ReadFile("/etc/group")
	account, err := launcher.FindAccount(cmp.Or(s.User, strconv.Itoa(os.Getuid())), slices.Concat(s.Groups, s.UserGroups), string(passwd), string(group))
	if err != nil {
		return err
	}

	if os.Getpid() == 1 && account.UID != 0 {
		s.DroppedCaps &^= switchUserCapabilities // DroppedCaps is the bit mask of the capabilities to drop
	}
	if s.Dir != "" {
		err = os.Chdir(s.Dir)
	}
	if err = errors.Join(err, setVariables(s, account), applyRestrictions(s.Options)); err != nil {
		return err
	}

	if s.User != "" && os.Getuid() == 0 {
		err := switchUser(account)
		staysRoot := account.UID == 0 && errors.Is(err, unix.EPERM) // root may have dropped the capabilities to switch, which is harmless
		if err != nil && !staysRoot {
			return fmt.Errorf("could not become user %s: %w", s.User, err)
		}
	}
	return resolveAndRun(command, func(path string, command []string) error { return syscall.Exec(path, command, os.Environ()) })
}

// resolveAndRun finds the executable of a command and calls run with it. Like execvp, it searches PATH, and runs a script without a #! line with /bin/sh.
func resolveAndRun(command []string, run func(path string, command []string) error) error {
	path, err := exec.LookPath(command[0])
	if err != nil && !errors.Is(err, exec.ErrDot) {
		return err
	}

	err = run(path, command)
	if errors.Is(err, unix.ENOEXEC) && run("/bin/sh", append([]string{"/bin/sh", path}, command[1:]...)) == nil {
		return nil
	}
	if err != nil {
		return fmt.Errorf("exec %s: %w", path, err)
	}
	return nil
}

// setVariables sets the environment variables for the command, and hides the launcher's own settings from it. s.DerivedVars lists the variables that
// neither the image nor the user sets, and that the launcher therefore derives as Docker would.
func setVariables(s launcher.Settings, a *launcher.Account) error {
	errs := []error{os.Unsetenv(launcher.Variable)}
	if slices.Contains(s.DerivedVars, "HOME") {
		errs = append(errs, os.Setenv("HOME", cmp.Or(a.Home, "/")))
	}
	if name, err := os.Hostname(); err == nil && slices.Contains(s.DerivedVars, "HOSTNAME") {
		errs = append(errs, os.Setenv("HOSTNAME", name))
	}
	if _, err := unix.IoctlGetTermios(unix.Stdin, unix.TCGETS); err != nil && slices.Contains(s.DerivedVars, "TERM") { // standard input is no terminal
		errs = append(errs, os.Unsetenv("TERM"))
	}

	for _, name := range s.Unset {
		errs = append(errs, os.Unsetenv(name))
	}
	for name, value := range s.Variables {
		errs = append(errs, os.Setenv(name, value))
	}
	return errors.Join(errs...)
}

// applyRestrictions sets the umask, drops capabilities from the bounding set, and applies no-new-privileges.
func applyRestrictions(o launcher.Options) error {
	syscall.Umask(*cmp.Or(o.Umask, new(0o022)))
	for n := range uintptr(64) { // each bit of the capability mask
		if has, _ := unix.PrctlRetInt(unix.PR_CAPBSET_READ, n, 0, 0, 0); has != 1 || o.DroppedCaps&(1<<n) == 0 {
			continue
		}
		if err := unix.Prctl(unix.PR_CAPBSET_DROP, n, 0, 0, 0); err != nil {
			return fmt.Errorf("could not drop capability %d: %w", n, err)
		}
	}
	if o.NoNewPrivileges {
		return os.NewSyscallError("no-new-privileges", unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0))
	}
	return nil
}

// unmappedGID is the ID that a group of the server has inside a container that doesn't map it.
const unmappedGID = 65534

// switchUser sets the user and the groups of the process.
func switchUser(a *launcher.Account) error {
	for _, output := range []int{unix.Stdout, unix.Stderr} {
		_ = unix.Fchown(output, a.UID, -1) // best effort, so that software can still open /dev/stdout as that user
	}
	groups, _ := os.Getgroups() // the groups that LXC has set from lxc.init.groups
	// Keep these groups, except for root's group and the unmapped ones, and add the groups of the account.
	groups = slices.Concat(slices.DeleteFunc(groups, func(id int) bool { return id == 0 || id == unmappedGID }), a.Groups, []int{a.GID})
	slices.Sort(groups)
	return errors.Join(syscall.Setgroups(slices.Compact(groups)), syscall.Setgid(a.GID), syscall.Setuid(a.UID))
}

// closeInput connects standard input to /dev/null instead of the console, where a program such as psql would wait for input forever.
func closeInput() error {
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer null.Close()
	return unix.Dup3(int(null.Fd()), unix.Stdin, 0)
}
