//go:build linux

package lab

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// process describes a process, as read from /proc.
type process struct {
	pid, parent int
	dead        bool // a zombie or dying
	arguments   []string
}

// processes returns all processes of the machine.
func processes() []process {
	directories, _ := filepath.Glob("/proc/[0-9]*")
	list := make([]process, 0, len(directories))
	for _, directory := range directories {
		pid, err := strconv.Atoi(filepath.Base(directory))
		if err != nil {
			continue
		}
		stat, err := os.ReadFile(directory + "/stat")
		if err != nil {
			continue
		}
		// Skip the command's name, which is in brackets and may contain spaces and brackets.
		fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
		if len(fields) < 2 {
			continue
		}
		parent, err := strconv.Atoi(fields[1])
		if err != nil {
			continue
		}
		command, _ := os.ReadFile(directory + "/cmdline")
		list = append(list, process{
			pid: pid, parent: parent, dead: fields[0] == "Z" || fields[0] == "X",
			arguments: strings.Split(strings.TrimRight(string(command), "\x00"), "\x00"),
		})
	}
	return list
}

// hasEnvironment reports whether the process was started with this variable, written as NAME=value.
func (p process) hasEnvironment(variable string) bool {
	environment, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(p.pid), "environ"))
	if err != nil {
		return false
	}
	return slices.Contains(strings.Split(string(environment), "\x00"), variable)
}

// mentions reports whether an argument of the process contains the text.
func (p process) mentions(text string) bool {
	return slices.ContainsFunc(p.arguments, func(argument string) bool { return strings.Contains(argument, text) })
}

// rootIsBelow reports whether the process's root file system is below directory or on one of the devices. This
// also finds processes of containers whose parent process, the LXC monitor, has ended.
func (p process) rootIsBelow(directory string, devices []string) bool {
	mounts, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(p.pid), "mountinfo"))
	if err != nil {
		return false
	}
	for line := range strings.Lines(string(mounts)) {
		// Example from proc(5): 36 35 98:0 /mnt1 / rw,noatime master:1 - ext3 /dev/root rw
		fields := strings.Fields(line)
		if len(fields) < 5 || fields[4] != "/" {
			continue
		}
		dash := slices.Index(fields, "-")
		if strings.HasPrefix(fields[3], directory+"/") ||
			(dash > 0 && len(fields) > dash+2 && slices.Contains(devices, fields[dash+2])) {
			return true
		}
	}
	return false
}

// withDescendants adds the ids of all descendants to pids.
func withDescendants(list []process, pids map[int]bool) {
	for grown := true; grown; {
		grown = false
		for _, process := range list {
			if pids[process.parent] && !pids[process.pid] {
				pids[process.pid] = true
				grown = true
			}
		}
	}
}

// gone reports whether the process has ended. Zombies count as ended.
func gone(pid int) bool {
	stat, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "stat"))
	if err != nil {
		return true
	}
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	return len(fields) == 0 || fields[0] == "Z" || fields[0] == "X"
}

// killAll kills processes and waits up to 10 s until they have ended. It returns the processes that still exist.
func killAll(pids map[int]bool) []int {
	for pid := range pids {
		_ = syscall.Kill(pid, syscall.SIGKILL)
	}
	var left []int
	for deadline := time.Now().Add(10 * time.Second); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		left = left[:0]
		for pid := range pids {
			if !gone(pid) {
				left = append(left, pid)
			}
		}
		if len(left) == 0 {
			return nil
		}
	}
	return left
}
