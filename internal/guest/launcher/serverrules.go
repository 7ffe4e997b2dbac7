//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/launcher/nat"
)

// This file is the second job of launcher.NATCleaner: it keeps our own rules for the ports of its instance in the server's firewall.

// renewalInterval is also how long a flush of the firewall keeps gated instances from a closed port.
const renewalInterval = nat.ClosedLifetime / 6

// relayLag is how long a relay may outlast its container. Incus 7.0 ends it after the hooks of LXC, of which one sleeps for half a second.
const relayLag = 2 * time.Second

// The events of F_NOTIFY. Unlike inotify, it has no quota that a hundred instances would use up.
const (
	notifyModify    = 0x2
	notifyCreate    = 0x4
	notifyRepeating = 0x80000000
)

// runOnServer is launcher.NATCleaner. It returns when the container has ended.
func runOnServer(process, instanceFolder, logFolder string) error {
	ended := make(chan struct{})
	var following sync.WaitGroup
	following.Go(func() { noteRuleError(followInstance(instanceFolder, ended)) })
	defer following.Wait()
	defer close(ended)

	return cleanNAT(process, logFolder)
}

// followInstance updates the rules whenever Incus rewrites its copy of the instance's configuration.
func followInstance(folder string, ended <-chan struct{}) error {
	changes, err := watchFolder(folder)
	if err != nil {
		return err
	}
	read := func() (nat.Instance, bool) {
		file, _ := os.ReadFile(filepath.Join(folder, "backup.yaml")) // Incus may be writing it, and a signal follows that
		return nat.ParseInstance(file)
	}

	i, isComplete := read()
	rules := serverRules{id: strconv.Itoa(os.Getpid()), wait: i.Wait} // that wait was for an earlier start
	defer rules.end()

	for {
		if isComplete {
			rules.update(i)
		}

		var renewal <-chan time.Time
		if rules.hasClosedRules {
			renewal = time.After(time.Until(rules.renewed.Add(renewalInterval)))
		}
		select {
		case <-ended:
			return nil
		case <-renewal:
			rules.writeClosed()
		case <-changes:
			i, isComplete = read()
		}
	}
}

func watchFolder(folder string) (<-chan os.Signal, error) {
	changes := make(chan os.Signal, 1)
	signal.Notify(changes, unix.SIGIO)
	watched, err := unix.Open(folder, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}

	// Without an owner, Linux signals only a process whose first thread has made the request.
	if _, err := unix.FcntlInt(uintptr(watched), unix.F_SETOWN, os.Getpid()); err != nil {
		return nil, err
	}
	if _, _, failure := unix.Syscall(unix.SYS_FCNTL, uintptr(watched), unix.F_NOTIFY, notifyModify|notifyCreate|notifyRepeating); failure != 0 {
		return nil, failure
	}
	return changes, nil
}

// serverRules records which rules the server has for one instance.
type serverRules struct {
	id             string
	wait           string         // the latest one that was begun
	hold           *launcher.Wait // see nat.HoldScript; nil for none
	closed         string         // the ClosedPorts in force; empty for none
	hasNAT         bool
	hasClosedRules bool // also after a deletion that has failed
	renewed        time.Time
}

func (r *serverRules) update(i nat.Instance) {
	if i.ClosedPorts != r.closed {
		r.closed = i.ClosedPorts
		r.writeClosed()
		if r.closed != "" && filtersBridges() {
			noteRuleError(enableHairpin(i.Interface))
		}
	}

	if i.HasNAT && !r.hasNAT && !filtersBridges() { // also after a flush, whose repair removes and adds the devices
		noteRuleError(runNft(nat.NeighboursScript))
	}
	r.hasNAT = i.HasNAT

	if wait, isValid := launcher.ParseWait(i.Wait); isValid && i.Wait != r.wait {
		r.wait = i.Wait
		r.beginWait(wait, i.HasRelay)
	}
	if !i.HasRelay {
		r.endHold(10 * time.Millisecond)
	}
}

// end removes the rules after the container has ended.
func (r *serverRules) end() {
	r.endHold(relayLag)
	r.update(nat.Instance{})
}

// endHold lets the hold expire soon, so that clients reach the next relay.
func (r *serverRules) endHold(after time.Duration) {
	if r.hold != nil {
		r.hold.For = after
		noteRuleError(runNft(nat.HoldScript(*r.hold, globalAddresses())))
		r.hold = nil
	}
}

func (r *serverRules) beginWait(wait launcher.Wait, hasRelay bool) {
	server := globalAddresses()
	scripts := nat.WaitScripts(wait, server)
	if hasRelay {
		r.hold = &wait
		scripts[0] += nat.HoldScript(wait, server) // in the same call, because the provider waits only a moment
	}

	for _, script := range scripts {
		noteRuleError(runNft(script))
	}
}

func (r *serverRules) writeClosed() {
	r.renewed = time.Now()
	closed, isValid := launcher.ParseClosedPorts(r.closed)
	if !isValid {
		err := runNft(nat.EndClosedScript(r.id))
		r.hasClosedRules = err != nil
		noteRuleError(err)
		return
	}
	r.hasClosedRules = true
	noteRuleError(runNft(nat.ClosedScript(r.id, closed, r.renewed)))

	var stale []trackedFlow
	noteRuleError(eachFlow(func(f trackedFlow) {
		if nat.MissesClosedPort(closed, f.Flow) {
			stale = append(stale, f)
		}
	}))
	noteRuleError(forget(stale))
}

// filtersBridges reports whether the server's firewall sees the traffic within its bridges.
func filtersBridges() bool {
	setting, _ := os.ReadFile("/proc/sys/net/bridge/bridge-nf-call-iptables")
	return strings.TrimSpace(string(setting)) == "1"
}

// enableHairpin lets such a bridge return a packet to the instance that has sent it to its own port. Incus does that only when the port opens.
func enableHairpin(device string) error {
	return os.WriteFile(filepath.Join("/sys/class/net", filepath.Base(device), "brport/hairpin_mode"), []byte("1"), 0)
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

// noteRuleError writes to the output, which the hook appends to the log of the instance.
func noteRuleError(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
}
