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

// Incus 7.0 looks for a device before the start, and watches for it after the start. It finds one that appears in between only at the next start.
const (
	firstLook = 10 * time.Second
	// laterLooks is too rare to count as a crash loop.
	laterLooks = 40 * time.Minute
	// lookedFile exists after the first look. It is on the root disk, so that it outlasts the restart.
	lookedFile = "/.launcher-looked"
)

// awaitDevices returns when Incus has plugged in all devices that the program needs. A new instance doesn't wait.
func awaitDevices() error {
	missing := missingDevice()
	if missing != "" && isCandidate() {
		return fmt.Errorf("the device %s does not exist on the server. Plug it in, and apply again", missing)
	}
	if missing != "" {
		fmt.Fprintf(os.Stderr, "launcher: waiting for the device %s\n", missing)
	}

	defer os.RemoveAll(launcher.Waiting)
	for began := time.Now(); missing != ""; missing = missingDevice() {
		_ = os.WriteFile(launcher.Waiting, []byte(launcher.WaitsForDevice+missing), 0o644)
		if isTimeToLook(time.Since(began)) {
			note("restart the container", unix.Reboot(unix.LINUX_REBOOT_CMD_RESTART))
			began = time.Now()
		}
		sleepUnlessStopped(2 * time.Second)
	}

	if exists(lookedFile) {
		note("record that the device is back", onWritableRoot(func() error { return os.Remove(lookedFile) }))
	}
	return nil
}

// isTimeToLook also records the first look. With a full disk, it leaves that out.
func isTimeToLook(waited time.Duration) bool {
	if waited > laterLooks {
		return true
	}
	if waited < firstLook || exists(lookedFile) {
		return false
	}
	return onWritableRoot(func() error { return os.WriteFile(lookedFile, nil, 0o600) }) == nil
}

// missingDevice returns the server's path of an awaited device that the container lacks. It asks Incus, because an apply may excuse a device.
func missingDevice() string {
	var devices map[string]map[string]string
	answer, err := askIncus("GET", "/1.0/devices", "")
	for try := 1; err != nil && exists(incusSocket) && try < 10; try++ { // it is slow while the server boots
		sleepUnlessStopped(time.Second)
		answer, err = askIncus("GET", "/1.0/devices", "")
	}
	note("ask for the devices", cmp.Or(err, json.Unmarshal([]byte(answer), &devices)))

	for _, name := range slices.Sorted(maps.Keys(devices)) {
		device := devices[name]
		if device[launcher.AwaitedKey] != "" && !isDevice(path.Join("/", cmp.Or(device["path"], device["source"]))) {
			return cmp.Or(device["source"], device["path"])
		}
	}
	return ""
}

func isDevice(file string) bool {
	found, err := os.Stat(file)
	return err == nil && found.Mode()&fs.ModeDevice != 0
}
