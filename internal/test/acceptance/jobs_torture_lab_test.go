//go:build lab

package acceptance_test

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
)

// Each run of tick takes 20 seconds, and writes to one volume at its beginning, and to the database and another volume at its end.
const tickingShop = `services:
  db:
    image: postgres:17.6
    restart: always
    environment: {POSTGRES_HOST_AUTH_METHOD: trust, POSTGRES_PASSWORD: a-password}
    volumes: [db:/var/lib/postgresql/data]
  web:
    image: example/service:${TAG}
    restart: always
    volumes: [begun:/begun, ended:/ended]
    healthcheck: {test: 'pidof httpd && [ $$RELEASE != 3 ] || ! echo release 3 is broken', interval: 2s}
jobs:
  tick:
    image: postgres:17.6
    environment: {PGPASSWORD: a-password, RELEASE: "${TAG}"}
    volumes: [begun:/begun, ended:/ended]
    command:
      - sh
      - -ec
      - |
        now=$$(date +%s); echo $$now >>/begun/runs; echo "begin $$now"
        sleep 20
        psql -q -h db -U postgres -c "create table if not exists runs (began bigint); insert into runs values ($$now)" 2>/dev/null
        echo $$now >>/ended/runs; echo "end $$now"
    triggers: {schedule: ["* * * * *"]}
volumes: {db: , begun: , ended: }
`

// atSecond waits until the clock shows this second of a minute.
func atSecond(second int) {
	next := time.Now().Truncate(time.Minute).Add(time.Duration(second) * time.Second)
	if next.Before(time.Now()) {
		next = next.Add(time.Minute)
	}
	time.Sleep(time.Until(next))
}

// TestTortureOfficialJobRunsEachMinute disturbs a job for half an hour. Each event begins once during a run, and once just before a run is due.
func TestTortureOfficialJobRunsEachMinute(t *testing.T) {
	s := privateStage(t)
	run := s.cli()
	run.file("shop/compose.yaml", tickingShop)
	base := s.provider() + offsite(serverFolder(t))
	config := func(tag int) string {
		shop := stack("shop", fmt.Sprintf("variables = { TAG = %d }", tag), backedUp())
		return base + strings.Replace(shop, quickStack, `rollout = { healthy_deadline = "30s" }`, 1)
	}
	run.apply(config(1))
	run.installCommand()
	atSecond(55)
	first := time.Now().Truncate(time.Minute).Add(time.Minute)

	for n, second := range []int{3, 52} {
		for _, event := range []func(){
			func() { run.apply(config(2 - n)) },
			func() { run.rollsBack(config(3), "release 3 is broken"); run.write(config(2 - n)) },
			func() { s.backUp("shop") },
			func() {
				if err := s.Restart(t.Context()); err != nil {
					t.Fatal(err)
				}
			},
		} {
			time.Sleep(30 * time.Second)
			atSecond(second)
			event()
		}
		run.runs("homelabops cp --backup latest shop/web:/begun/runs begun; homelabops cp --backup latest shop/web:/ended/runs ended; cmp begun ended")
	}
	time.Sleep(time.Until(first.Add(30*time.Minute - 15*time.Second)))
	atSecond(45)
	minutes := int(time.Since(first)/time.Minute) + 1

	log := run.runs("homelabops logs --no-log-prefix shop tick")
	t.Log("\n" + log)
	find := func(pattern string) (all []string) {
		for _, match := range regexp.MustCompile(`(?m)`+pattern).FindAllStringSubmatch(log, -1) {
			all = append(all, match[1])
		}
		return all
	}
	begun, ended := find(`^begin (\d+)`), find(`^end (\d+)`)
	served := map[string]bool{}
	doubled, reported := 0, 0
	for _, due := range find(`was due at (.*?) UTC`) {
		if served[due] {
			doubled++
		}
		served[due] = due >= first.UTC().Format(time.DateTime)
	}
	for _, count := range find(`missed runs: (\d+)`) {
		n, _ := strconv.Atoi(count)
		reported += n
	}
	silent := minutes - reported
	for _, counts := range served {
		if counts {
			silent--
		}
	}

	t.Logf("%d minutes: %d runs, %d cut off, %d doubled, %d missed with a report, %d missed without", minutes, len(begun), len(begun)-len(ended), doubled,
		reported, silent)
	if len(begun) != len(ended) || doubled != 0 || silent != 0 {
		t.Error("a run was cut off, doubled or missed without a report")
	}
	s.prints("shop-db", psql("select began from runs order by 1"), strings.Join(ended, "\n"))
	s.prints("shop-web", "cat /ended/runs", strings.Join(ended, "\n"))
	if status := run.runs("homelabops status shop"); strings.Contains(status, "PROBLEM") {
		t.Error(status)
	}
}
