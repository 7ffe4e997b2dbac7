//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/launcher/nat"
)

// A copy of the launcher, the NAT cleaner, runs on the server alongside an instance. Its main job is cleanNAT. This file has its other job: to install the
// firewall rules that the provider requests through the instance's tags while an update has the instance's published ports out of service:
//   - A wait (launcher.Wait) makes clients retry instead of getting "connection refused".
//   - A hold does the same for a port that a relay serves, that is, an Incus proxy device without NAT.
//
// Package nat generates the nft scripts.

// relayLag is how long a relay may outlive its container. Incus 7.0 stops the relay after LXC's hooks have run, one of which sleeps for half a second.
const relayLag = 2 * time.Second

// Flags of F_NOTIFY (dnotify). It is used instead of inotify, whose quota a hundred instances would exhaust.
const (
	notifyModify    = 0x2
	notifyCreate    = 0x4
	notifyRepeating = 0x80000000
)

// runNATCleaner is the main function of the NAT cleaner. It returns when the container has exited.
func runNATCleaner(process, instanceFolder, logFolder string) error {
	ended := make(chan struct{})
	var following sync.WaitGroup
	following.Go(func() { logRuleError(followInstance(instanceFolder, ended)) })
	defer following.Wait()
	defer close(ended)

	return cleanNAT(process, logFolder)
}

// followInstance updates the rules whenever Incus rewrites backup.yaml, its copy of the instance's configuration on disk. When ended is closed, it removes
// the rules and returns.
func followInstance(folder string, ended <-chan struct{}) error {
	changes, err := watchFolder(folder)
	if err != nil {
		return err
	}
	read := func() (nat.Instance, bool) {
		file, _ := os.ReadFile(filepath.Join(folder, "backup.yaml")) // if Incus is still writing the file, another notification follows
		return nat.ParseInstance(file)
	}

	instance, isComplete := read()
	rules := serverRules{waitTag: instance.Wait} // ignore a wait that is left from an earlier start
	defer rules.endHold(relayLag)

	for {
		if isComplete {
			rules.update(instance)
		}

		select {
		case <-ended:
			return nil
		case <-changes:
			instance, isComplete = read()
		}
	}
}

// watchFolder returns a channel that receives a signal whenever a file in the folder is created or modified. It leaves the folder open, because closing
// it would end the notifications.
func watchFolder(folder string) (<-chan os.Signal, error) {
	changes := make(chan os.Signal, 1)
	signal.Notify(changes, unix.SIGIO)
	watched, err := unix.Open(folder, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}

	// Without an explicit owner, Linux sends the signal only if the process's main thread made the F_NOTIFY request.
	if _, err := unix.FcntlInt(uintptr(watched), unix.F_SETOWN, os.Getpid()); err != nil {
		return nil, err
	}
	if _, _, failure := unix.Syscall(unix.SYS_FCNTL, uintptr(watched), unix.F_NOTIFY, notifyModify|notifyCreate|notifyRepeating); failure != 0 {
		return nil, failure
	}
	return changes, nil
}

// serverRules records which rules are installed on the server for one instance.
type serverRules struct {
	waitTag string         // value of launcher.WaitKey for the last wait that was started
	hold    *launcher.Wait // the active hold, or nil; see nat.HoldScript
	hasNAT  bool           // the instance had a proxy device with NAT at the last update
}

// update brings the rules in line with the instance's configuration.
func (r *serverRules) update(instance nat.Instance) {
	// When the instance gets a NAT port, install the rules with which services on the same bridge can reach it. This also restores them after a
	// firewall flush, because the provider repairs a flush by removing the proxy devices and adding them again.
	if instance.HasNAT && !r.hasNAT && !filtersBridges() {
		logRuleError(runNft(nat.NeighboursScript))
	}
	r.hasNAT = instance.HasNAT

	if wait, isValid := launcher.ParseWait(instance.Wait); isValid && instance.Wait != r.waitTag {
		r.waitTag = instance.Wait
		r.beginWait(wait, instance.HasRelay)
	}
	if !instance.HasRelay {
		r.endHold(10 * time.Millisecond) // at once, because the relay is gone
	}
}

// endHold makes the active hold expire after the given time, so that clients can reach the next instance's relay.
func (r *serverRules) endHold(after time.Duration) {
	if r.hold != nil {
		r.hold.For = after
		logRuleError(runNft(nat.HoldScript(*r.hold, globalAddresses())))
		r.hold = nil
	}
}

// beginWait installs the rules of a wait, and also a hold if the instance has a relay.
func (r *serverRules) beginWait(wait launcher.Wait, hasRelay bool) {
	server := globalAddresses()
	scripts := nat.WaitScripts(wait, server)
	if hasRelay {
		r.hold = &wait
		scripts[0] += nat.HoldScript(wait, server) // in the same nft call, because the provider allows only a moment for these rules
	}

	for _, script := range scripts {
		logRuleError(runNft(script))
	}
}

// filtersBridges reports whether traffic within the server's bridges passes through its firewall (br_netfilter).
func filtersBridges() bool {
	setting, _ := os.ReadFile("/proc/sys/net/bridge/bridge-nf-call-iptables")
	return strings.TrimSpace(string(setting)) == "1"
}

func runNft(script string) error {
	ctx, stop := context.WithTimeout(context.Background(), 5*time.Second)
	defer stop()

	cmd := exec.CommandContext(ctx, "nft", "-f", "-")
	cmd.Stdin = strings.NewReader(script)
	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %.200s", err, output)
	}
	return nil
}

// logRuleError prints err, if any. The LXC hook that started this process appends the output to the instance's log.
func logRuleError(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
}
