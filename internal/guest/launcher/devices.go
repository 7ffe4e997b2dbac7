//go:build linux

package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// This file delays the start of the program until the devices that it needs, such as a USB stick, are plugged in.
//
// Incus 7.0 looks for a device before it starts the container, and watches for the device afterwards. It misses a device that appears in between, until the
// next start. While the launcher waits, it therefore restarts the container now and then, to make Incus look again.

const (
	// firstRescanDelay is how long the launcher waits before the first such restart.
	firstRescanDelay = 10 * time.Second
	// rescanInterval is the time between later restarts. It is long enough not to count as a crash loop.
	rescanInterval = 40 * time.Minute
	// rescannedFile records that the first restart has happened. It is on the root disk, so that it survives the restart.
	rescannedFile = "/.launcher-looked"
)

// awaitDevices blocks until Incus has attached all devices that the program needs. A candidate (a new instance that is still in its health gate) doesn't
// wait, and fails at once if a device is missing.
func awaitDevices() error {
	missing := missingDevice()
	if missing != "" && isCandidate() {
		return fmt.Errorf("the device %s does not exist on the server. Plug it in, and apply again", missing)
	}
	if missing != "" {
		fmt.Fprintf(os.Stderr, "launcher: waiting for the device %s\n", missing)
	}

	defer os.RemoveAll(launcher.WaitingFile)
	for began := time.Now(); missing != ""; missing = missingDevice() {
		_ = os.WriteFile(launcher.WaitingFile, []byte(launcher.WaitsForDevice+missing), 0o644)
		if claimRescan(time.Since(began)) {
			warnOnError("restart the container", unix.Reboot(unix.LINUX_REBOOT_CMD_RESTART))
			began = time.Now()
		}
		sleepUnlessStopped(2 * time.Second)
	}

	if exists(rescannedFile) {
		warnOnError("record that the device is back", onWritableRoot(func() error { return os.Remove(rescannedFile) }))
	}
	return nil
}

// claimRescan reports whether to restart the container now. It records the first restart in rescannedFile, and skips that restart if the file can't be
// written, as with a full disk.
func claimRescan(waited time.Duration) bool {
	if waited > rescanInterval {
		return true
	}
	if waited < firstRescanDelay || exists(rescannedFile) {
		return false
	}
	return onWritableRoot(func() error { return os.WriteFile(rescannedFile, nil, 0o600) }) == nil
}

// missingDevice returns the path on the server of a required device that the container lacks, or "" if there is none. It reads the list of required devices
// from Incus each time, because an apply may drop the requirement while the launcher waits.
func missingDevice() string {
	var devices map[string]map[string]string
	response, err := callIncus("GET", "/1.0/devices", "")
	for try := 1; err != nil && exists(incusSocket) && try < 10; try++ { // Incus is slow while the server boots
		sleepUnlessStopped(time.Second)
		response, err = callIncus("GET", "/1.0/devices", "")
	}
	warnOnError("ask for the devices", cmp.Or(err, json.Unmarshal([]byte(response), &devices)))

	for _, name := range slices.Sorted(maps.Keys(devices)) {
		device := devices[name]
		// "path" is the device's path in the container and "source" its path on the server. Each defaults to the other.
		isRequired := device[launcher.AwaitedKey] != ""
		if isRequired && !isDevice(path.Join("/", cmp.Or(device["path"], device["source"]))) {
			return cmp.Or(device["source"], device["path"])
		}
	}
	return ""
}

func isDevice(file string) bool {
	found, err := os.Stat(file)
	return err == nil && found.Mode()&fs.ModeDevice != 0
}
