//go:build lab

package acceptance_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// realApplication is a row of the trial. testdata/trial/NAME has its compose.yaml, and the broken.yaml that the broken update adds.
// That update damages the data before it fails, so only a restore brings the records back.
type realApplication struct {
	name     string
	from, to string // the tags of the good update
	client   trialClient
	cause    []string // what the error of the broken update must say
}

// TestOfficialRealApplications is the part of the trial that fits into make check: a broken page, a failed migration, and a program without HTTP.
func TestOfficialRealApplications(t *testing.T) {
	tryAtOnce(t, []realApplication{
		{"wordpress", "6.1", "6.8", wordPressClient, []string{"answers 500", "wp_posts' doesn't exist"}},
		{"miniflux", "2.2.6", "forky", minifluxClient, []string{"already exists"}},
		{"mosquitto", "2.0.11", "2.0.21", mosquittoClient, []string{"Unable to restore persistent database"}},
	})
}

func TestOfficialMoreRealApplications(t *testing.T) {
	tryAtOnce(t, []realApplication{
		{"mediawiki", "1.39", "1.43", mediaWikiClient, []string{"answers 500", "DBQueryError"}},
		{"gitea", "1.25.4", "1.25.5", giteaClient, []string{"file is not a database"}},
		{"node-red", "3.1.15", "4.0.9", nodeREDClient, []string{"Error loading settings file"}},
		{"radicale", "3.1.8", "3.5.3", radicaleClient, []string{"No module named 'radicale_imap'"}},
		{"rabbitmq", "3.8.9", "3.10.8", rabbitMQClient, []string{"failed_to_initialize_feature_flags_registry"}},
		{"transmission", "3.00", "4.1", transmissionClient, []string{"listen on port 51413"}},
		{"dokuwiki", "2022", "2024", dokuWikiClient, []string{"DokuWiki Setup Error"}},
	})
}

// tryAtOnce runs all rows at once, whatever -parallel says: some wait for the default healthy_deadline.
// Its callers are not parallel: the applications use all cores, and port 8080, which TestOfficialReadme publishes too.
func tryAtOnce(t *testing.T, applications []realApplication) {
	var rows sync.WaitGroup
	for n, application := range applications {
		rows.Go(func() {
			t.Run(application.name, func(t *testing.T) { application.try(t, fmt.Sprint("127.0.7.", n+1)) })
		})
	}
	rows.Wait()
}

// try goes on after a step has failed, and logs the outcome of each.
func (a realApplication) try(t *testing.T, host string) {
	repository := serverFolder(t)
	s := newStageOn(t, lab.Attach(t))
	r := &trial{realApplication: a, stage: s, terraform: s.cli(), host: host, repository: repository}
	if err := os.CopyFS(r.terraform.w.Dir, os.DirFS(filepath.Join("testdata/trial", a.name))); err != nil {
		t.Fatal(err)
	}

	r.create()
	first := r.version
	kept := r.step("good update", r.update)
	saved := r.step("backup", r.save)
	rolledBack := r.step("broken update", r.breakUpdate)
	restored := saved && r.step("restore", r.restore)
	t.Logf("trial: %s %s to %s: good update kept: %t, broken update rolled back with its data: %t, restored from a backup: %t",
		a.name, first, r.version, kept, rolledBack, restored)

	r.terraform.destroy()
}

// trial is one application on its way through the steps.
type trial struct {
	realApplication
	*stage
	terraform  *cli
	host       string // the address of the published ports
	repository string
	dial       func(ctx context.Context, network, address string) (net.Conn, error) // nil unless the application runs in Docker

	version string   // as the application reports it
	records []string // what the application must have
	saved   []string // the records in the backup
}

// step runs a subtest, to which the stage and the CLI report meanwhile.
func (r *trial) step(name string, do func()) (passed bool) {
	parent := r.t
	defer r.reportTo(parent)

	return parent.Run(name, func(t *testing.T) {
		r.reportTo(t)
		do()
	})
}

func (r *trial) reportTo(t *testing.T) {
	r.t = t
	r.terraform.t = t
}

const (
	goodFiles   = `files = ["compose.yaml"]`
	brokenFiles = `files = ["compose.yaml", "broken.yaml"]`
)

// config returns a stack with the default settings of a rollout.
func (r *trial) config(tag string, arguments ...string) string {
	return r.provider() + offsite(r.repository) + fmt.Sprintf(`resource "homelabops_stack" %[1]q {
  name      = %[1]q
  variables = { LISTEN = %q, TAG = %q }
  backup    = { %s }
  %s
}
`, r.name, r.host, tag, toOffsite, strings.Join(arguments, "\n  "))
}

func (r *trial) create() {
	r.terraform.apply(r.config(r.from, goodFiles))
	if r.client.install != nil {
		r.client.install(r)
	}

	r.version = r.client.version(r)
	r.addRecord()
}

func (r *trial) update() {
	out := r.terraform.applies(r.config(r.to, goodFiles))
	r.t.Log(out)
	if strings.Contains(out, page.ChangedTitle) {
		r.t.Error("a good update has raised a doubt")
	}
	if r.client.migrate != nil {
		r.client.migrate(r)
	}

	earlier := r.version
	r.version = r.client.version(r)
	if r.version == earlier {
		r.t.Errorf("version %s still serves", earlier)
	}
	r.addRecord()
}

func (r *trial) save() {
	r.backUp(r.name)
	r.saved = slices.Clone(r.records)
	r.addRecord()
}

func (r *trial) breakUpdate() {
	r.terraform.write(r.config(r.to, brokenFiles))
	out, err := r.terraform.w.Apply(r.t.Context())
	r.t.Log(out.Text)
	if err != nil {
		r.t.Fatal(err)
	}

	if _, message, rolledBack := strings.Cut(out.Text, "Error: Rolled back"); rolledBack {
		outputHas(r.t, message, r.cause...)
	} else {
		r.t.Errorf("the apply ended with the exit code %d, and without a rollback", out.Code)
	}

	r.serves()
	r.addRecord()
	r.terraform.write(r.config(r.to, goodFiles))
	r.terraform.settled()
}

func (r *trial) restore() {
	point := app.BackupPoint(r.backups(r.name)[0].ID)
	r.terraform.apply(r.config(r.to, goodFiles, fmt.Sprintf("restore_point = %q", point)))

	r.records = r.saved
	r.serves()
	r.addRecord()
}

func (r *trial) addRecord() {
	r.t.Helper()
	record := fmt.Sprint("Record", len(r.records)+1)
	r.client.write(r, record)
	r.records = append(r.records, record)
	r.serves()
}

// serves checks that the expected version answers, with exactly the expected records.
func (r *trial) serves() {
	r.t.Helper()
	if got := r.client.version(r); got != r.version {
		r.t.Errorf("version %s serves, want %s", got, r.version)
	}

	found := regexp.MustCompile(`Record\d+`).FindAllString(r.client.read(r), -1)
	slices.Sort(found)
	if got := slices.Compact(found); !slices.Equal(got, r.records) {
		r.t.Fatalf("the application has %q, want %q", got, r.records)
	}
}
