//go:build lab

package acceptance_test

import (
	"strings"
	"testing"
)

const ignoredJob = `services:
  web: {image: "example/service:1", restart: always, volumes: [./Фото:/photos]}
  plain: {image: "example/service:1", restart: always, entrypoint: [env], command: [service]}
jobs:
  list: {image: "example/service:1", entrypoint: [cat, /photos/note], volumes: [./Фото:/photos], triggers: {manual: true}}
`

// TestOfficialUpgradeWithJobs lets the last release without jobs and `run` deploy a stack, whose folder has a name outside ASCII.
func TestOfficialUpgradeWithJobs(t *testing.T) {
	t.Parallel()
	u := newStackUpgrade(t, "025ea623")
	config := u.withProvider(u.Socket(), stack("shop"))
	u.now.file("shop/compose.yaml", ignoredJob)
	u.earlier.apply(config)
	u.inside("shop-web", "echo written earlier >/photos/note")

	u.now.installCommand()
	says(t, u.now.runs("homelabops run shop plain echo in a copy"), "in a copy")
	u.now.apply(config)
	says(t, u.now.runs("homelabops run shop list"), "written earlier")

	u.now.file("shop/compose.yaml", strings.Replace(ignoredJob, "[./Фото:/photos]}", "[./Видео:/videos, ./Фото:/photos]}", 1))
	u.now.apply(config)
	u.prints("shop-web", "cat /photos/note; ls /videos", "written earlier")
	u.now.settled()
}
