//go:build lab

package acceptance_test

import (
	"fmt"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

// addedRabbitMQ has the check that RabbitMQ's users usually write. Its argument is the number of the round.
const addedRabbitMQ = `volumes: {queue%[1]d: }
services:
  queue%[1]d:
    image: rabbitmq:4.0.5-management
    healthcheck: {test: rabbitmq-diagnostics -q ping, interval: 30s}
    volumes: [queue%[1]d:/var/lib/rabbitmq]
`

// The check runs as root. If it comes before the server has written its cookie, it creates a cookie that the server can't read.
func TestOfficialRabbitMQSurvivesItsCheck(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	config := func(files string) string {
		return s.provider() + "resource \"homelabops_stack\" \"shop\" {\n  name = \"shop\"\n  files = " + files + "\n}\n"
	}
	run.file("compose.yaml", twoVolumes)

	rounds := 2
	if sample.All() {
		rounds = 10
	}

	failures := 0
	for round := 1; round <= rounds; round++ {
		run.apply(config(`["compose.yaml"]`))

		run.write(config(`["compose.yaml", "queue.yaml"]`))
		run.file("queue.yaml", fmt.Sprintf(addedRabbitMQ, round))
		out, err := run.w.Apply(t.Context())
		if err != nil || out.Code != 0 {
			failures++
			t.Errorf("round %d: exit code %d (%v)\n%s", round, out.Code, err, out.Text)
			continue
		}
		s.prints(fmt.Sprint("shop-queue", round), "stat -c %U /var/lib/rabbitmq/.erlang.cookie", "rabbitmq")
	}
	t.Logf("trial: RabbitMQ was added %d times, and failed %d times", rounds, failures)

	run.destroy()
}
