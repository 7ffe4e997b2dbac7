package movein

import (
	"strings"
	"testing"
)

func TestSchedulesOfOfelia(t *testing.T) {
	for schedule, want := range map[string]string{
		"0 3 * * *": "0 3 * * *", "0 30 3 ? * 7": "30 3 * * 7", "@midnight": "0 0 * * *",
		"@every 5m": "*/5 * * * *", "@every 6h": "0 */6 * * *", "@every 1h": "0 */1 * * *", "@every 24h": "0 0 * * *",
		"@every 7m": "can't express", "@every 30s": "can't express", "@every 36h": "can't express", "@every soon": "can't express",
		"*/10 * * * * *": "several runs in a minute", "": "is not a schedule",
	} {
		got, err := cronOfOfelia(schedule)
		if (err == nil && got != want) || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: got %q, %v, want %q", schedule, got, err, want)
		}
	}
}

func TestJobsOfOfeliaAreTranslatedOrNamed(t *testing.T) {
	home := writeHome(t, files{
		"cloud/.env":           "TOKEN=hunter2!",
		"cloud/part/.env":      "KEY=hunter2!",
		"cloud/part/part.yaml": `services: {part: {image: x, environment: [KEY], labels: [ofelia.enabled=true, ofelia.job-exec.inner.schedule=@daily]}}`,
		"cloud/compose.yaml": `include: [part/part.yaml]
services:
  ofelia:
    image: mcuadros/ofelia
    volumes: [/var/run/docker.sock:/var/run/docker.sock:ro]
    environment: {TZ: Europe/Berlin}
    labels:
      ofelia.job-run.tidy.schedule: "@daily"
      ofelia.job-run.tidy.image: alpine
      ofelia.job-run.tidy.command: find /tmp/old -delete
      ofelia.job-run.tidy.volume: /tank/tmp:/tmp/old
      ofelia.job-local.ping.schedule: "@hourly"
      ofelia.job-local.ping.command: date
  web:
    image: nextcloud
    environment: [TOKEN]
    volumes: [html:/var/www/html]
    labels:
      - ofelia.enabled=true
      - ofelia.job-exec.cron.schedule=@every 5m
      - ofelia.job-exec.cron.user=www-data
      - ofelia.job-exec.cron.command=php cron.php --token ${TOKEN}
      - ofelia.job-exec.reload.schedule=@daily
      - ofelia.job-exec.reload.command=nginx -s reload
  db:
    image: postgres
    labels: {ofelia.enabled: true, ofelia.job-exec.dump.schedule: "@daily", ofelia.job-exec.dump.command: pg_dumpall -f /dump.sql}
  off:
    image: nginx
    labels: {ofelia.job-exec.disabled.schedule: "@daily", ofelia.job-exec.disabled.command: date}
volumes: {html: }
`,
	})
	prints(t, home, home, nil,
		"Stacks: 1.", "ofelia = { skip = true }", "Marked REFUSED: 0", "!hunter2", "!disabled",
		`job cron is now the job cron, at "*/5 * * * *" in Europe/Berlin`, `php cron.php --token $${TOKEN}`, `user = "www-data"`, `volumes_from = ["web"]`,
		`TOKEN = "$${TOKEN}"`, "job inner is NOT TRANSLATED", "job tidy is now the job tidy", `"/tank/tmp:/tmp/old"`,
		"job ping is NOT TRANSLATED", "job reload is NOT TRANSLATED", "job dump is NOT TRANSLATED", "Let it connect to the host db",
	)
}
