//go:build lab

package acceptance_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/recording"
)

const repositoryOfCluster = "repository-cluster"

func TestOfficialUpgradeWithTheBackupOfACluster(t *testing.T) {
	t.Parallel()
	t.Run("running", func(t *testing.T) { newStackUpgrade(t, recording.Latest).undoReturnOfCluster() })
	t.Run("lost", func(t *testing.T) { newStackUpgrade(t, recording.Latest).recoverClusterFromRecording() })
}

// undoReturnOfCluster lets an earlier provider back up etcd, and return to that backup. The present provider must undo the return with the restore
// point that it has left.
func (u *upgrade) undoReturnOfCluster() {
	t, config := u.t, u.configIn("cluster.tf")
	repository := serverFolder(t)
	set := func(more string) {
		u.now.file("terraform.tfvars", fmt.Sprintf("repository = %q\n%s\n", repository, more))
	}

	set("")
	u.earlier.apply(config)
	u.etcdctl(u.serving("keys").Name, "put", "one", "saved")
	u.backUp()
	u.recordRepository(repository, repositoryOfCluster)
	u.etcdctl(u.serving("keys").Name, "put", "one", "later")

	saved := app.BackupPoint(u.backups("keys")[0].ID)
	set(fmt.Sprintf("restore_point = %q", saved))
	undo := partOf(t, u.earlier.applies(config), `to undo the return, set restore_point\s=\s(".*?")`)
	u.record("cluster")
	u.recordCommand("status", "status")
	u.recordCommand("df", "df")
	u.recordCommand("backup", "backup")
	u.recordCommand("history", "history", "keys")
	u.recordCommand("history-entry", "history", "keys", saved)
	u.recordCommand("history-path", "history", "keys:/var/lib/etcd")
	u.recordCommand("switchover", "switchover", "keys")

	u.now.apply("")
	u.hasKey("saved")
	set("restore_point = " + undo)
	u.now.apply("")
	u.hasKey("later")
	u.now.destroy()
	u.deleteVolumes()
}

// recoverClusterFromRecording is like recoverFromRecording, for the backup of a cluster.
func (u *upgrade) recoverClusterFromRecording() {
	repository := serverFolder(u.t)
	u.must(os.CopyFS(repository, os.DirFS(filepath.Join(recordings, u.release, repositoryOfCluster))))
	u.now.file("terraform.tfvars", fmt.Sprintf("repository = %q\nrestore = \"latest\"\n", repository))

	u.now.apply(u.configIn("cluster.tf"))
	u.hasKey("saved")
	u.now.destroy()
	u.deleteVolumes()
}

func (u *upgrade) hasKey(want string) {
	u.t.Helper()
	says(u.t, u.etcdctl(u.serving("keys").Name, "get", "one", "--print-value-only"), want)
}
