//go:build lab

package acceptance_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/recording"
)

// backedUpRows has a file in each volume of backups.tf, by its instance.
var backedUpRows = map[string]string{
	"photos-db": "/data/rows", "photos-web": "/library/rows", "wiki": "/cache/rows", "store": "/cache/rows", "nas": "/cache/rows",
}

func TestOfficialUpgradeWithBackups(t *testing.T) {
	t.Parallel()
	t.Run("running", func(t *testing.T) { newStackUpgrade(t, recording.Latest).returnToEarlierBackup() })
	t.Run("lost", func(t *testing.T) { newStackUpgrade(t, recording.Latest).recoverFromRecording() })
}

// returnToEarlierBackup lets an earlier provider import data, join stacks with networks, and back up. The present provider must replace the
// agent, restart no application, and return to that backup.
func (u *upgrade) returnToEarlierBackup() {
	t, config := u.t, u.configIn("backups.tf")
	repository, library := serverFolder(t), serverFolder(t)
	variables := fmt.Sprintf("repository = %q\nlibrary = %q\n", repository, library)
	u.now.file("terraform.tfvars", variables)
	mustShell(t, fmt.Sprintf("cd %s; echo imported >origin; tar -cf %s/db.tar .", library, u.now.w.Dir))
	u.earlier.apply(config)
	u.writeEach(backedUpRows, "first")
	u.backUp()
	written := u.backups("photos")[0].ID
	says(t, u.earlier.applies(config), "Drill passed")
	u.recordRepository(repository, "repository")
	u.record("backups")
	u.writeEach(backedUpRows, "second")

	u.checkOnlyAgentsAndLinksAreReplaced("homelabops_backup.offsite")
	u.prints("door-proxy", fetch("photos:8080/name"), "photos-web")
	u.joinEarlierStacks()
	u.now.file("terraform.tfvars", variables+fmt.Sprintf("restore_point = %q\n", app.BackupPoint(written)))
	says(t, u.now.applies(config), "has the data of backup "+written)
	u.prints("photos-db", "cat /data/origin /data/rows", "imported\nfirst")
	u.prints("photos-web", "cat /library/origin /library/rows", "imported\nfirst")
	t.Log("returned to backup " + written)
	u.now.destroy()
	u.deleteVolumes()
}

// joinEarlierStacks adds a stack to the shared network of those that the earlier provider has made, and removes it again.
func (u *upgrade) joinEarlierStacks() {
	before, blog := u.processes(), u.cli()
	blog.file("blog/compose.yaml", "services: {web: {image: 'example/service:1', networks: [edge]}}\nnetworks: {edge: {external: true}}")
	blog.apply(u.provider() + stack("blog"))
	u.prints("door-proxy", fetch("blog-web:8080/name")+";"+fetch("photos:8080/name"), "blog-web\nphotos-web")
	u.prints("blog-web", fetch("photos:8080/name")+";"+fetch("proxy:8080/name"), "photos-web\ndoor-proxy")
	u.prints("photos-web", fetch("db:8080/name"), "photos-db")

	blog.destroy()
	u.now.settled()
	if !maps.Equal(before, u.processes()) {
		u.t.Error("an application was restarted or replaced")
	}
}

// recoverFromRecording fills an empty server from the repository in the folder of the release, in the apply that creates the agent.
// A backup pins the builds of its images, and the lab's differ from one machine to the next. So this uses other images.
func (u *upgrade) recoverFromRecording() {
	t, repository := u.t, serverFolder(u.t)
	u.must(os.CopyFS(repository, os.DirFS(filepath.Join(recordings, u.release, "repository"))))
	u.now.file("terraform.tfvars", fmt.Sprintf("repository = %q\nlibrary = \"/srv/lost\"\nrestore = \"latest\"\nrelease = 2\n", repository))
	out := u.now.applies(u.configIn("backups.tf"))
	for instance, file := range backedUpRows {
		u.prints(instance, "cat "+file, "first")
	}
	restored := u.backups("photos")[0]
	says(t, out, "it starts with the data of backup "+restored.ID+" of photos")
	u.now.destroy()
	u.deleteVolumes()
}

// checkOnlyAgentsAndLinksAreReplaced applies the configuration of the earlier provider with the present one, which must change these resources.
// Unless the upgrade keepsInstances, it only has to succeed.
func (u *upgrade) checkOnlyAgentsAndLinksAreReplaced(resources ...string) {
	u.t.Helper()
	before := u.processes()
	if changes := u.plannedChanges(); !slices.Equal(changes, resources) {
		u.t.Errorf("the upgrade of the provider changes %q, want %q", changes, resources)
	}

	u.now.apply("")
	after := u.processes()
	u.t.Logf("before the upgrade: %v\nafter it: %v", before, after)
	changesLinks := slices.ContainsFunc(resources, func(address string) bool {
		return strings.HasPrefix(address, "homelabops_stack.") || strings.HasPrefix(address, "homelabops_network.")
	})
	for _, i := range u.instances() {
		isChangedLink := changesLinks && i.Config[app.KeyLink] != ""
		if !app.IsAgent(i.Config) && !isChangedLink {
			continue
		}
		if before[i.Name].uuid == after[i.Name].uuid {
			u.t.Errorf("%s was not replaced", i.Name)
		}
		delete(before, i.Name)
		delete(after, i.Name)
	}
	if !maps.Equal(before, after) {
		u.t.Error("an application was restarted or replaced")
	}
	u.now.settled()
}

// plannedChanges returns the addresses of the resources that the present provider would change.
func (u *upgrade) plannedChanges() (addresses []string) {
	u.t.Helper()
	out, err := u.now.w.Plan(u.t.Context(), "-out=plan")
	if err != nil || out.Code == 1 {
		u.t.Fatalf("the plan has failed (%v):\n%s", err, out.Text)
	}
	text, err := u.now.w.Command(u.t.Context(), "show", "-json", "plan").Output()
	u.must(err)
	var plan struct {
		Resources []struct {
			Address string
			Change  struct{ Actions []string }
		} `json:"resource_changes"`
	}
	u.must(json.Unmarshal(text, &plan))
	for _, r := range plan.Resources {
		if !slices.Contains(r.Change.Actions, "no-op") {
			addresses = append(addresses, r.Address)
		}
	}
	return addresses
}

// process tells one start of one instance from all others.
type process struct {
	uuid, started string
	pid           int
}

// processes returns the first process of each instance.
func (u *upgrade) processes() map[string]process {
	u.t.Helper()
	var instances []struct {
		Name    string
		Config  map[string]string `json:"expanded_config"`
		Started string            `json:"last_used_at"`
		State   struct{ PID int }
	}
	u.query("/1.0/instances", &instances)
	all := map[string]process{}
	for _, i := range instances {
		rests := i.Config[app.KeyHalted] != "" || i.Config[app.KeyAbandoned] != "" || i.Config["environment.STANDIN_ENDS"] != ""
		if i.State.PID <= 0 && !rests {
			u.t.Errorf("%s doesn't run", i.Name)
		}
		all[i.Name] = process{uuid: i.Config["volatile.uuid"], started: i.Started, pid: i.State.PID}
	}
	return all
}

// readCertificates returns the certificates of the project's agents and monitors.
func (u *upgrade) readCertificates() (all []incus.Certificate) {
	u.t.Helper()
	u.query("/1.0/certificates", &all)
	return slices.DeleteFunc(all, func(c incus.Certificate) bool { return !slices.Contains(c.Projects, u.project) })
}

// readBackups returns what the repository of the agent has.
func (u *upgrade) readBackups() (all []recording.Backup) {
	u.t.Helper()
	agent := u.agent()
	var snapshots []json.RawMessage
	u.must(json.Unmarshal([]byte(u.shows(agent, "backup restic snapshots --json")), &snapshots))
	for _, snapshot := range snapshots {
		var s struct{ ID, Hostname string }
		u.must(json.Unmarshal(snapshot, &s))
		manifest := u.shows(agent, "backup manifest "+s.ID+" "+s.Hostname)
		all = append(all, recording.Backup{Snapshot: snapshot, Manifest: []byte(manifest)})
	}
	return all
}

// recordRepository copies a repository into the folder of the release, if the test runs with -record. Like Git, it leaves out empty folders.
func (u *upgrade) recordRepository(folder, name string) {
	u.t.Helper()
	if !*record {
		return
	}
	to := filepath.Join(recordings, u.release, name)
	u.must(os.RemoveAll(to))
	u.must(os.CopyFS(to, os.DirFS(folder)))
	mustShell(u.t, "find "+to+" -type d -empty -delete")
}
