//go:build lab

package acceptance_test

import (
	"fmt"
	"strings"
	"testing"
)

const (
	tutorialPage = "templates/guides/stacks.md"
	refusedPage  = "templates/guides/compose-keys.md"
	updatesPage  = "templates/guides/updates.md"
	backupPage   = "templates/guides/backup.md"
	restorePage  = "templates/guides/restore.md"

	tfApply    = "terraform apply"
	brokenPage = "its page / on port 80 answers 500"
)

// TestOfficialReadme follows README.md, and the tutorial that continues it. It needs Incus 7, see tools/incus7.
func TestOfficialReadme(t *testing.T) {
	r := newLearner(t, "tutorial")
	warns(t, r.types(0, tfApply))
	r.cli.settled()
	answers(t, nil, "http://localhost:8080/release", "2.7.4")
	r.types(0, "incus list --columns n4")
	r.writes("first")

	r.edits("compose.yaml", "2.7.4", "2.7.5")
	r.cli.installCommand()
	outputHas(t, r.types(0, "homelabops plan"), "2.7.4 → 2.7.5 (patch)", "1 to update")
	r.types(0, tfApply)
	answers(t, nil, "http://localhost:8080/release", "2.7.5")
	r.types(0, "homelabops history dashboard")

	const impatient = `rollout = { healthy_deadline = "30s" }`
	r.sets(impatient)
	r.edits("compose.yaml", "2.7.5", "2.8.0")
	outputHas(t, r.types(1, tfApply), "Error: Rolled back", brokenPage, failedMigration)
	answers(t, nil, "http://localhost:8080/", "OK")
	r.sees("2.7.5", "first")
	r.edits("compose.yaml", "2.8.0", "2.7.5")
	r.edits("main.tf", impatient+"\n", "")

	broken := "    " + fromPage(t, tutorialPage, "Break it", "yaml")
	r.edits("compose.yaml", "    ports:", broken+"    ports:")
	outputHas(t, r.types(1, tfApply), "Error: Rolled back", "migration failed")
	answers(t, nil, "http://localhost:8080/rows", "first")
	r.edits("compose.yaml", broken, "")
	r.cli.settled()

	r.types(0, "terraform destroy")
	r.types(0, "incus storage volume delete "+r.Pool()+" dashboard-config")
}

// TestOfficialManualOnFailedUpdates plays the cases of "When an update fails" that the tutorial doesn't have.
func TestOfficialManualOnFailedUpdates(t *testing.T) {
	t.Parallel()
	t.Run("nightly", func(t *testing.T) { playNights(newLearner(t, "nightly")) })
	t.Run("readme", func(t *testing.T) { playFirstScreen(newLearner(t, "readme")) })
	t.Run("accidents", func(t *testing.T) { playAccidents(newLearner(t, "accidents")) })
}

// playFirstScreen records the result at the top of the README, with default settings.
func playFirstScreen(r *learner) {
	r.cli.installCommand()
	r.edits("compose.yaml", "8080:80", "39703:80")
	r.types(0, tfApply)
	r.edits("compose.yaml", "2.7.4", "2.8.0")
	outputHas(r.t, r.types(1, "homelabops apply -auto-approve"), "Error: Rolled back", brokenPage)
	r.cli.destroy()
}

func playNights(r *learner) {
	publish := r.mirrorsDockerHub()
	installNightly(r.t, r.cli.w.Dir)
	r.cli.installCommand()
	job := r.finds(`/bin/(.*) /srv/homelab`, fromPage(r.t, updatesPage, "Update every night", "text"))
	night := func(status int) string { return r.types(status, job) }
	publish("")
	r.hurries("39701")
	r.edits("compose.yaml", "2.7.4", "latest")
	r.sets("follow_tags = true")
	night(0)
	r.writes("first")

	publish("2.7.5")
	outputHas(r.t, r.types(0, "homelabops outdated"), "heimdall:latest", "the tag has moved")
	outputHas(r.t, night(0), "homelabops_stack.dashboard: Updated replace heimdall")
	r.types(0, "cat logs/*.log")
	r.writes("second")
	r.sees("2.7.5", "first", "second")
	r.sets(fmt.Sprintf("restore_point = %q", r.finds(`dashboard-g\d+`, r.types(0, "homelabops history dashboard"))))
	r.types(0, tfApply)
	outputHas(r.t, night(1), "Update held back")
	r.sees("2.7.4", "first")

	publish("2.8.0")
	r.edits("main.tf", `"3m"`, `"30s"`)
	outputHas(r.t, night(1), "Rolled back", brokenPage)
	r.edits("main.tf", `"30s"`, `"3m"`)
	outputHas(r.t, night(0), "Still held")
	r.sees("2.7.4", "first")
	r.cli.destroy()
}

func playAccidents(r *learner) {
	folder := serverFolder(r.t)
	r.ofTheLab = append(r.ofTheLab, folder, "/srv/icons")
	mustShell(r.t, "touch "+folder+"/index")
	const needsIndex = `[sh, -c, "ls /icons/index && exec /init"]`
	r.hurries("39702")
	r.edits("compose.yaml", "    volumes: [", "    entrypoint: "+needsIndex+"\n    volumes: ["+folder+":/icons, ")
	r.types(0, tfApply)
	r.writes("first")

	r.edits("compose.yaml", "2.7.4", "2.7.5")
	r.cli.killAt("passed its health gate")
	r.expireLocks()
	r.types(0, tfApply)
	r.sees("2.7.5", "first")

	const removesIndex = `[sh, -c, "rm /icons/index; echo migration failed; exit 1"]`
	r.edits("compose.yaml", needsIndex, removesIndex)
	outputHas(r.t, r.types(1, tfApply), "Error: Rollback failed", "migration failed", "dashboard-heimdall was started again but")
	mustShell(r.t, "touch "+folder+"/index")
	r.edits("compose.yaml", removesIndex, needsIndex)
	r.types(0, tfApply)
	r.sees("2.7.5", "first")
	r.cli.destroy()
}

// TestOfficialManualOnBackups follows "Back up and restore".
func TestOfficialManualOnBackups(t *testing.T) {
	r, folder := newLearner(t, "backup"), serverFolder(t)
	r.ofTheLab = append(r.ofTheLab, folder, "/mnt/usb/homelab")
	r.cli.w.Env = append(r.cli.w.Env, "TF_VAR_backup_password=correct-horse")
	config := fromPage(t, backupPage, "Back up every night", "terraform")
	local := strings.NewReplacer("/mnt/usb/homelab", folder, "30 3 * * *", "@every 9000h")
	r.cli.write(r.finds(`(?s)^terraform \{.*?\n\}\n`, r.read("main.tf")) + local.Replace(config))
	r.hurries("39709")
	r.types(0, tfApply)
	r.writes("first")
	r.cli.installCommand()
	r.types(0, "homelabops restart dashboard heimdall")
	r.types(0, "homelabops backup dashboard")
	r.types(0, "homelabops history dashboard/heimdall:/config")
	entry := r.finds(`(?m)^backup\.\w+`, r.types(0, "homelabops history dashboard"))
	inPlace := r.finds("`(restore_point = .*?)`", r.types(0, "homelabops history dashboard "+entry))
	for line := range strings.Lines(fromPage(t, restorePage, "Get one file back", "shell")) {
		r.types(0, strings.TrimSpace(line))
	}
	outputHas(t, r.read("rows"), "first")

	r.writes("second")
	r.sets(inPlace)
	r.types(0, tfApply)
	r.sees("2.7.4", "first")
	r.edits("main.tf", inPlace, "")

	r.cli.destroy()
	for volume := range strings.FieldsSeq(r.incus("storage", "volume", "list", r.Pool(), "type=custom", "--format", "csv", "--columns", "n")) {
		if !strings.Contains(volume, "/") { // a snapshot is deleted with its volume
			r.incus("storage", "volume", "delete", r.Pool(), volume)
		}
	}
	outputHas(r.t, r.types(1, tfApply), "it would start without its data")
	r.edits("main.tf", "offsite.id", `offsite.id, restore = "latest"`)
	r.types(0, tfApply)
	r.sees("2.7.4", "first")
	r.cli.destroy()
}

// TestOfficialManualOnRefusals plans each Compose file without and with the lines that the page offers.
func TestOfficialManualOnRefusals(t *testing.T) {
	r := newLearner(t, "refusals")
	config := r.read("main.tf")
	const (
		image  = "image: linuxserver/heimdall:2.7.4"
		socket = image + ", volumes: [/var/run/docker.sock:/var/run/docker.sock]"
	)
	for _, c := range []struct{ heading, service, cause string }{
		{"Homepage", "homepage: {" + socket + "}", "it needs Docker's socket"},
		{"Watchtower", "watchtower: {" + socket + "}", "it needs Docker's socket"},
		{"Home Assistant", "homeassistant: {" + image + ", network_mode: host}", "it needs an address of its own"},
		{"A GPU", "jellyfin: {" + image + ", gpus: all}", "it reserves a GPU"},
		{"`build`", "web: {build: .}", "docker tag dashboard-web registry.example.net/dashboard-web:1"},
	} {
		r.cli.write(config)
		r.cli.file("compose.yaml", "services:\n  other: {"+image+"}\n  "+c.service+"\n")
		outputHas(t, r.types(1, "terraform plan"), "Invalid Compose project", c.cause)
		inLab := strings.NewReplacer("enp3s0", r.Network(), "ghcr.io/you/web:1.0", "linuxserver/heimdall:2.7.4")
		r.sets(inLab.Replace(fromPage(t, refusedPage, c.heading, "hcl")))
		out, err := r.cli.w.Run(t.Context(), "plan")
		lacksGPU := c.heading == "A GPU" && words("has no hardware that matches").MatchString(out.Text)
		if err != nil || (out.Code != 0 && !lacksGPU) {
			t.Errorf("%s: %v\n%s", c.heading, err, out.Text)
		}
	}
}
