package postgres

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// data describes an instance's PostgreSQL data directory, as reported by pg_controldata.
type data struct {
	system   string // identifier of the cluster; empty if there is no data
	timeline uint64
	led      bool   // the server was the leader, so it has every write of its timeline
	position uint64 // latest WAL position
}

// first chooses the instance that bootstraps the cluster. In order of preference, that is a peer that has already started
// Patroni, the instance with the most recent data, or the first running instance.
func (r Renderer) first(ctx context.Context, c renderer.Cluster) (renderer.Peer, error) {
	peers := c.Running()
	first, best := peers[0], data{}
	for _, peer := range peers {
		i := inside{c.Machine, peer.Instance}
		found, unread := r.data(ctx, c.App, i)
		// The order matters: r.data runs pg_controldata, which can fail while a peer's Patroni initializes the data directory.
		// By then the peer's startPath exists, so reading it second lets the switch below ignore that error.
		begun, err := i.read(ctx, startPath)
		switch {
		case err != nil:
			return peer, err
		case begun != "" && peer.Instance != c.Self.Instance:
			return peer, nil
		case unread != nil:
			return peer, unread
		case found.system == "":
			continue
		case best.system != "" && best.system != found.system:
			return peer, fmt.Errorf("the volumes contain data of different PostgreSQL clusters: %s has the system identifier %s, %s has %s. Keep the volumes of one cluster, and delete or rename the others",
				first.Instance, best.system, peer.Instance, found.system)
		case best.system == "" || found.later(best):
			first, best = peer, found
		}
	}
	return first, nil
}

func (d data) later(than data) bool {
	if c := cmp.Compare(d.timeline, than.timeline); c != 0 {
		return c > 0
	}
	if d.led != than.led {
		return d.led
	}
	return d.position > than.position
}

// data runs pg_controldata and parses its output. PostgreSQL doesn't have to be running.
func (r Renderer) data(ctx context.Context, a renderer.App, i inside) (data, error) {
	const script = `if [ -e "$2/global/pg_control" ]; then LC_ALL=C exec "$1/pg_controldata" "$2"; fi`
	text, err := i.sh(ctx, "look for data of an earlier cluster", script, a.Params.String("bin_dir"), dataDir(a))
	if err != nil || text == "" {
		return data{}, err
	}
	return parseData(text)
}

func parseData(text string) (data, error) {
	words := map[string]string{}
	for line := range strings.Lines(text) {
		if name, value, ok := strings.Cut(line, ":"); ok {
			words[name] = strings.TrimSpace(value)
		}
	}
	d := data{system: words["Database system identifier"]}
	state := words["Database cluster state"]
	d.led = state == "in production" || state == "shut down" || state == "shutting down" || state == "in crash recovery"
	for _, name := range []string{"Latest checkpoint location", "Minimum recovery ending location"} {
		high, low, _ := strings.Cut(words[name], "/")
		h, err := strconv.ParseUint(high, 16, 32)
		l, err2 := strconv.ParseUint(low, 16, 32)
		if err != nil || err2 != nil || d.system == "" {
			return data{}, fmt.Errorf("pg_controldata returned no %s: %s", strings.ToLower(name), text)
		}
		d.position = max(d.position, h<<32|l)
	}
	for _, name := range []string{"Latest checkpoint's TimeLineID", "Min recovery ending loc's timeline"} {
		n, err := strconv.ParseUint(words[name], 10, 32)
		if err != nil {
			return data{}, fmt.Errorf("pg_controldata returned no timeline: %s", text)
		}
		d.timeline = max(d.timeline, n)
	}
	return d, nil
}
