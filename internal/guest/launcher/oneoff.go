//go:build linux

package main

import (
	"bytes"
	"os"
	"os/signal"
	"path"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// runOneOff is process 1 of the container of `homelabops run`. It exits when the command has ended or no client has come, and Incus then deletes the
// container. So a client that is killed leaves nothing behind.
func runOneOff(s launcher.Settings) error {
	noClient := time.AfterFunc(attachTimeout+5*time.Second, func() { os.Exit(0) }) // a client that has come gives up first, and says why
	_ = os.Mkdir(launcher.Folder, 0o755)                                           // acceptRunRequests reports a missing folder
	prepareErr := prepare(s, mountNestedDisks())

	// A failed update or recovery may have left the other services holding back their clients.
	if text, _ := readTag(launcher.HoldKey); text != "" {
		warnOnError("reach the other services", new(holdFilter).setTTL(launcher.ParseHold(text).TTL()))
	}

	requests, err := acceptRunRequests()
	if err != nil {
		return err
	}
	signals := make(chan os.Signal, 256)
	signal.Notify(signals)
	ended := make(chan int)
	for {
		select {
		case r := <-requests:
			noClient.Stop()
			if prepareErr != nil { // nobody would see the console
				r.refuse(prepareErr.Error())
				return prepareErr
			}
			go func() { ended <- r.admit() }()
		case status := <-ended:
			if status == abandoned {
				stopProgram(s)
			}
			return nil
		case received := <-signals:
			if asksToStop(received) {
				stopProgram(s)
				return nil
			}
			new(supervisor).reap(0) // the command's orphans
		}
	}
}

// asksToStop reports whether a signal may be Incus's request to stop the container.
func asksToStop(received os.Signal) bool {
	return received != unix.SIGCHLD && received != unix.SIGURG && received != unix.SIGPIPE
}

// stopProgram sends the stop signal to the processes of a run, and kills those that remain after the grace period.
func stopProgram(s launcher.Settings) {
	signalProgram(signalNumber(s.StopSignal))
	for end := time.Now().Add(time.Duration(s.StopSeconds) * time.Second); signalProgram(0) && time.Now().Before(end); {
		time.Sleep(20 * time.Millisecond)
	}
	signalProgram(unix.SIGKILL)
}

// signalProgram sends a signal to all processes except those of the launcher, and reports whether there were any.
func signalProgram(number unix.Signal) (found bool) {
	files, _ := filepath.Glob("/proc/[0-9]*/status")
	for _, file := range files {
		pid, _ := strconv.Atoi(path.Base(path.Dir(file)))
		status, err := os.ReadFile(file)
		command, _ := os.ReadFile(path.Dir(file) + "/cmdline")
		becomesProgram := bytes.HasPrefix(command, []byte(launcher.Path+"\x00"+launcher.Exec+"\x00"))
		isOurs := pid == 1 || (bytes.HasPrefix(status, []byte("Name:\t"+path.Base(launcher.Path)+"\n")) && !becomesProgram)
		if err == nil && !isOurs && !bytes.Contains(status, []byte("\nState:\tZ")) {
			found = unix.Kill(pid, number) == nil || found
		}
	}
	return found
}
