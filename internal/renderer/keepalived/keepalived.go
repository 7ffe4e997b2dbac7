package keepalived

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

const (
	// configPath is keepalived's configuration. The image starts keepalived if this file exists.
	configPath = "/etc/keepalived/keepalived.conf"
	// priorityPath holds only the instance's priority, which changes at promotion.
	priorityPath = "/etc/keepalived/priority.conf"
	// servesPath is the script that checks whether the App's process is running. keepalived can't use pidof for this: it refuses
	// to run symbolic links, and pidof is a link in many images. notePath is the script that records the VRRP state.
	servesPath = "/etc/keepalived/serves"
	notePath   = "/etc/keepalived/note"
	// statePath holds the VRRP state recorded by the note script: MASTER, BACKUP, FAULT or STOP.
	statePath = "/run/homelab-ops/vrrp"
)

// Priorities from 1 to 254 (RFC 5798, 5.2.4). A candidate gets the address only if no other instance can hold it. After
// promotion, a newer generation has a higher priority and takes the address from the older one. After 150 generations, the
// priority wraps around to activePriority; in that rollout, the address moves only when the old instance stops.
const (
	candidatePriority = 10
	activePriority    = 100
	activePriorities  = 150
)

// Files returns the files that make keepalived hold the address while a process with the given name runs. The name must
// have at most 15 characters, because /proc/PID/comm truncates longer names.
func Files(f renderer.Floating, process string) []renderer.File {
	family := ""
	if strings.Contains(f.Address, ":") {
		family = "    native_ipv6\n"
	}
	content := fmt.Sprintf(config, priorityPath, servesPath, penaltyDefinitions,
		f.Interface, f.Router, family, f.Address, f.Interface, penaltyTracking, notePath)
	return []renderer.File{
		{Path: configPath, Content: content},
		{Path: servesPath, Mode: 0o755, Content: fmt.Sprintf(serves, process)},
		{Path: notePath, Mode: 0o755, Content: fmt.Sprintf(note, path.Dir(statePath), statePath)},
	}
}

// config is keepalived's configuration. With init_fail, an instance doesn't take the address before the App's process runs.
// The new holder announces the address again after a second, because neighbors can ignore ARP updates for a second after the
// previous update (locktime in arp(7)). With an advert_int of 0.5, a busy holder can be silent for 1.5 seconds without
// losing the address.
const config = `# Written by homelabops: one address for all replicas of the App.
include %s

global_defs {
    script_user root
    enable_script_security
    vrrp_version 3
    vrrp_garp_master_repeat 3
    vrrp_garp_master_delay 1
    vrrp_garp_master_refresh 10
}

vrrp_script serves {
    script "%s"
    interval 1
    fall 2
    rise 1
    init_fail
}

%svrrp_instance app {
    state BACKUP
    interface %s
    virtual_router_id %d
    priority $PRIORITY
    advert_int 0.5
%s    virtual_ipaddress {
        %s dev %s
    }
%s    track_script {
        measure
        serves
    }
    notify "%s"
}
`

// serves is a script that exits with 0 if a process with the given name is running.
const serves = `#!/bin/sh
for comm in /proc/[0-9]*/comm; do
	read -r name <"$comm" && [ "$name" = %s ] && exit 0
done 2>/dev/null
exit 1
`

// note is a script that writes the VRRP state to statePath. keepalived calls it with the arguments type, name, state and priority.
const note = `#!/bin/sh
mkdir -p %s
echo "$3" >%s
`

// Candidate returns the priority file for a new instance. The priority is too low to take the address from a promoted
// instance.
func Candidate() renderer.File { return priority(candidatePriority) }

func priority(n int) renderer.File {
	return renderer.File{Path: priorityPath, Content: fmt.Sprintf("$PRIORITY=%d\n", n)}
}

// Promote moves the address to the candidate. It waits until the old instance no longer has the address, so that no new
// connections reach the old instance while it drains. Without an old instance, it waits until the candidate or another
// instance holds the address.
//
// Promote doesn't change the old instance: if the candidate is deleted, the old instance gets the address back. If the
// old instance still has the address after the timeout, the address moves when that instance stops.
func Promote(ctx context.Context, h renderer.Handover) error {
	if err := prefer(ctx, h.Machine, h.Green.Instance, activePriority+h.Generation%activePriorities); err != nil {
		return err
	}
	address, _, _ := strings.Cut(h.App.Floating.Address, "/")
	began := time.Now()
	for {
		is := state(ctx, h.Machine, h.Green.Instance)
		elected := is == "MASTER" || is == "BACKUP" && (h.Blue.Instance != "" || time.Since(began) > electionTime)
		if elected && !has(ctx, h.Machine, h.Blue.Instance, h.App.Floating.Interface, address) {
			return nil
		}
		if wait(ctx) == nil && time.Since(began) < moveTimeout {
			continue
		}
		if !elected {
			return fmt.Errorf("could not move the VRRP address: keepalived in %s does not hold %s after %s (state: %s). "+
				"Check keepalived's log, and whether the image gives %s an address",
				h.Green.Instance, address, moveTimeout, is, h.App.Floating.Interface)
		}
		return nil
	}
}

// Yield moves the address from an instance to another instance of the App, and waits until it has moved. If there is no
// other instance, the address stays.
func Yield(ctx context.Context, machine renderer.Machine, f renderer.Floating, instance string) error {
	if err := prefer(ctx, machine, instance, candidatePriority); err != nil {
		return err
	}
	address, _, _ := strings.Cut(f.Address, "/")
	for end := time.Now().Add(moveTimeout); time.Now().Before(end) && has(ctx, machine, instance, f.Interface, address); {
		if err := wait(ctx); err != nil {
			return err
		}
	}
	return nil
}

// reload signals keepalived's oldest process, which reads the configuration.
const reload = `kill -HUP "$(pidof keepalived | tr ' ' '\n' | sort -n | head -n 1)"`

// prefer sets the VRRP priority of an instance.
func prefer(ctx context.Context, machine renderer.Machine, instance string, n int) error {
	if err := machine.PushFile(ctx, instance, priority(n)); err != nil {
		return fmt.Errorf("could not set the VRRP priority of %s: %w", instance, err)
	}
	result, err := renderer.ExecRepeatable(ctx, func(ctx context.Context) (incus.ExecResult, error) {
		return machine.Exec(ctx, instance, incus.ExecPost{Command: []string{"sh", "-c", reload}})
	})
	if err != nil {
		return fmt.Errorf("could not reload keepalived in %s: %w", instance, err)
	}
	if result.ExitCode != 0 {
		return fmt.Errorf("keepalived is not running in %s (%s). The image must include keepalived and start it if %s exists", instance,
			strings.TrimSpace(string(result.Stderr)), configPath)
	}
	return nil
}

const (
	// electionTime is enough for a backup to claim an address that no instance holds. A backup waits for less than four
	// advertisement intervals before it does so (RFC 5798, 6.1).
	electionTime = 2500 * time.Millisecond
	// moveTimeout is how long to wait for the address to move, with a margin for busy hosts.
	moveTimeout  = 10*time.Second + preemptDelay
	pollInterval = 200 * time.Millisecond
)

func wait(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(pollInterval):
		return nil
	}
}

// state returns keepalived's state in an instance, or the reason why it is unknown.
func state(ctx context.Context, machine renderer.Machine, instance string) string {
	result, err := machine.Exec(ctx, instance, incus.ExecPost{Command: []string{"cat", statePath}})
	if err != nil {
		return err.Error()
	}
	return cmp.Or(strings.TrimSpace(string(result.Stdout)), "not started yet")
}

// has reports whether an instance has the address. It returns false if the check fails.
func has(ctx context.Context, machine renderer.Machine, instance, device, address string) bool {
	if instance == "" {
		return false
	}
	result, err := machine.Exec(ctx, instance, incus.ExecPost{Command: []string{"ip", "-o", "addr", "show", "dev", device}})
	return err == nil && result.ExitCode == 0 && strings.Contains(string(result.Stdout), " "+address+"/")
}
