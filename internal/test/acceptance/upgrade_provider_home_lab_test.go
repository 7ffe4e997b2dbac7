//go:build lab

package acceptance_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/recording"
)

const (
	recordedFolder      = "/var/tmp/photos" // a backup has the path of its folder, so that is fixed
	repositoryOfFolders = "repository-folders"
)

func TestOfficialUpgradeWithLogsAndFolders(t *testing.T) {
	t.Parallel()
	t.Run("running", func(t *testing.T) { newStackUpgrade(t, recording.Latest).continueAtHome() })
	t.Run("lost", func(t *testing.T) { newStackUpgrade(t, recording.Latest).recoverFolderFromRecording() })
}

// emptyFolder creates a folder of the server for the time of the test.
func (u *upgrade) emptyFolder(folder string) {
	u.t.Helper()
	u.must(os.Mkdir(folder, 0o755))
	u.t.Cleanup(func() { u.must(os.RemoveAll(folder)) })
}

// continueAtHome lets an earlier provider write a log, back up a folder, and stop a stack and an instance. The present provider must replace
// no application, continue that log, and start what was stopped.
func (u *upgrade) continueAtHome() {
	t, config := u.t, u.configIn("folders.tf", "home.tf")
	repository, home := serverFolder(t), lab.NewNeighbour(t)
	set := func(more string) {
		const variables = "repository = %q\nparent = %q\naddress = %q\ngateway = %q\n%s\n"
		u.now.file("terraform.tfvars", fmt.Sprintf(variables, repository, home.Parent(), home.Host(50), home.Address, more))
	}
	u.emptyFolder(recordedFolder)
	mustShell(t, "cd "+recordedFolder+"; mkdir thumbs; echo first >rows; echo small >thumbs/a")

	set("")
	u.earlier.apply(config)
	u.writeEach(map[string]string{"album-web": "/cache/rows", "cabin-db": "/cache/rows", "attic": "/cache/rows"}, "first")
	u.backUp()
	set("player = 2\nrunning = false")
	u.earlier.apply(config)
	u.incus("restart", "house-player")
	u.recordRepository(repository, repositoryOfFolders)
	u.record("home")

	u.checkOnlyAgentsAndLinksAreReplaced("homelabops_backup.offsite", "homelabops_stack.house")
	u.prints("house-player", fetch("web:8080/name"), "house-web")

	set("player = 1")
	u.now.apply("")
	u.prints("cabin-db", "cat /cache/rows", "first")
	u.prints("attic", "cat /cache/rows", "first")
	u.prints("house-player", "/.launcher logs | sed -n 's/^plays release //p' | uniq | xargs", "1 2 1")
	connection, err := home.Dial(t.Context(), "tcp", home.Host(50)+":8080")
	u.must(err)
	u.must(connection.Close())

	u.now.destroy()
	u.deleteVolumes()
}

// recoverFolderFromRecording is like recoverFromRecording, for a folder of the server.
func (u *upgrade) recoverFolderFromRecording() {
	repository := serverFolder(u.t)
	u.must(os.CopyFS(repository, os.DirFS(filepath.Join(recordings, u.release, repositoryOfFolders))))
	u.emptyFolder(recordedFolder)
	u.now.file("terraform.tfvars", fmt.Sprintf("repository = %q\nrestore = \"latest\"\nrelease = 2\n", repository))

	says(u.t, u.now.applies(u.configIn("folders.tf")), "Folder was restored")
	u.prints("album-web", "cat /cache/rows /photos/rows", "first\nfirst")
	if files := strings.Fields(mustShell(u.t, "find "+recordedFolder+" -type f")); len(files) != 1 {
		u.t.Errorf("the folder has %q, want only the file that was not excluded", files)
	}

	u.now.destroy()
	u.deleteVolumes()
}

func TestOfficialUpgradeWithAMonitorAndAHub(t *testing.T) {
	t.Parallel()
	newStackUpgrade(t, recording.Latest).continueWatching()
}

// continueWatching lets an earlier provider adopt a folder, join stacks with a hub, stop a service, and install a monitor. The present provider
// must replace only that monitor, and then update a stack.
func (u *upgrade) continueWatching() {
	const adopted = "/var/tmp/films"
	config, box := u.configIn("watched.tf"), u.inbox()
	set := func(more string) { u.now.file("terraform.tfvars", fmt.Sprintf("ping_url = %q\n%s\n", box.url, more)) }
	u.emptyFolder(adopted)
	mustShell(u.t, "echo adopted >"+adopted+"/rows")

	set("")
	creating, created := context.WithCancel(u.t.Context())
	go u.hideMissingShares(creating, "gate-files")
	u.earlier.apply(config)
	created()
	u.writeEach(map[string]string{"films-web": "/config/rows", "films-worker": "/cache/rows"}, "first")
	set("release = 2\nworks = false")
	u.earlier.apply(config)
	u.record("watched")

	u.checkOnlyAgentsAndLinksAreReplaced("homelabops_monitor.home")
	says(u.t, u.incus("exec", "monitor-home", "--", "status"), "films-web", "stopped (running = false)")

	set("release = 3")
	u.now.apply("")
	u.prints("gate-proxy", fetch("films:8080/release"), "3")
	u.prints("films-web", "cat /config/rows", "adopted\nfirst")
	u.prints("films-worker", "cat /cache/rows", "first")

	u.now.destroy()
	u.deleteVolumes()
}

// hideMissingShares lets an instance pass its gate while it waits for its shares. Only the emulated server can mount them, and the provider
// stores the same either way.
func (u *upgrade) hideMissingShares(ctx context.Context, instance string) {
	const hide = "grep -q '^" + launcher.WaitsForShare + "' " + launcher.WaitingFile + " && rm " + launcher.WaitingFile
	const start = "touch -t 202001010000 " + launcher.Folder + "/prepared" // checks wait for the start of the program
	for ctx.Err() == nil && u.exec(ctx, instance, hide+" && "+start) != nil {
		time.Sleep(time.Second)
	}
}
