package postgres

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// view is the cluster as Patroni reports it (GET /cluster).
type view struct {
	Members   []member   `json:"members"`
	Paused    bool       `json:"pause"`
	Scheduled *scheduled `json:"scheduled_switchover"`
}

type scheduled struct {
	At   string `json:"at"`
	From string `json:"from"`
	To   string `json:"to"`
}

// member is one server of the cluster. It has the same name as its instance.
type member struct {
	Name           string          `json:"name"`
	Role           string          `json:"role"` // leader, standby_leader, sync_standby, quorum_standby, replica
	State          string          `json:"state"`
	Host           string          `json:"host"` // address for clients
	Timeline       int64           `json:"timeline"`
	Lag            lag             `json:"lag"`
	PendingRestart json.RawMessage `json:"pending_restart"`
	Tags           object          `json:"tags"`
}

// lag is how far a standby is behind the leader, as Patroni last recorded it.
type lag struct {
	known bool
	bytes int64
}

// UnmarshalJSON parses a number of bytes. Patroni returns the text "unknown" if it doesn't know.
func (l *lag) UnmarshalJSON(raw []byte) error {
	*l = lag{}
	if n, err := strconv.ParseInt(string(raw), 10, 64); err == nil && n >= 0 {
		*l = lag{known: true, bytes: n}
	}
	return nil
}

var errNoLeader = errors.New("the cluster has no leader")

// leader returns the member that holds the leader key.
func (v view) leader() (member, error) {
	for _, m := range v.Members {
		switch m.Role {
		case "leader":
			return m, nil
		case "standby_leader":
			return m, fmt.Errorf("%s leads a standby cluster, which is not supported", m.Name)
		}
	}
	return member{}, fmt.Errorf("%w: %s", errNoLeader, v)
}

func (v view) member(name string) (member, bool) {
	n := slices.IndexFunc(v.Members, func(m member) bool { return m.Name == name })
	if n < 0 {
		return member{}, false
	}
	return v.Members[n], true
}

// String formats the member list for error messages.
func (v view) String() string {
	if len(v.Members) == 0 {
		return "no members"
	}
	var all []string
	for _, m := range v.Members {
		all = append(all, fmt.Sprintf("%s (%s, %s, timeline %d)", m.Name, m.Role, m.State, m.Timeline))
	}
	return "members: " + strings.Join(all, ", ")
}

func (m member) synchronous() bool { return m.Role == "sync_standby" || m.Role == "quorum_standby" }

// follows returns an error unless the member is a standby of the leader, according to Patroni. Patroni 3 reports
// "running" even for a standby that receives no data; status.streamsTo detects that.
func (m member) follows(leader member) error {
	switch {
	case m.State != "streaming" && m.State != "running":
		return fmt.Errorf("%s is not a running standby: its state is %q", m.Name, m.State)
	case m.Timeline != leader.Timeline:
		return fmt.Errorf("%s does not follow the leader %s: its PostgreSQL timeline is %d, but the leader's is %d", m.Name, leader.Name, m.Timeline, leader.Timeline)
	case !m.Lag.known:
		return fmt.Errorf("the lag of %s behind the leader %s is unknown", m.Name, leader.Name)
	}
	return nil
}

// status is one server as its own Patroni reports it (GET /patroni).
type status struct {
	State string `json:"state"`
	Role  string `json:"role"` // "replica" or "primary" ("master" before Patroni 4)
	// Timeline is 0 while PostgreSQL doesn't run.
	Timeline int64 `json:"timeline"`
	Xlog     struct {
		Location int64 `json:"location"`          // WAL write position; leader only
		Received int64 `json:"received_location"` // end of the WAL that a standby has streamed
		Replayed int64 `json:"replayed_location"` // WAL replay position; standbys only
		Paused   bool  `json:"paused"`
	} `json:"xlog"`
	Replication []struct {
		Name  string `json:"application_name"`
		State string `json:"state"`
	} `json:"replication"`
	PendingRestart bool `json:"pending_restart"`
	IsFailsafe     bool `json:"failsafe_mode_is_active"`
}

// writer reports whether the server accepts writes.
func (s status) writer() bool {
	return s.State == "running" && (s.Role == "master" || s.Role == "primary")
}

// streamsTo returns an error unless the leader streams to the given standby.
func (s status) streamsTo(name string) error {
	for _, r := range s.Replication {
		if r.Name == name {
			if r.State != "streaming" {
				return fmt.Errorf("the replication to %s is in the state %q", name, r.State)
			}
			return nil
		}
	}
	return fmt.Errorf("the leader does not replicate to %s", name)
}

// sendsTo reports whether the given standby is connected to the leader, even if it has yet to catch up.
func (s status) sendsTo(name string) bool {
	for _, r := range s.Replication {
		if r.Name == name && r.State != "startup" { // a standby whose WAL is gone connects every few seconds, and gets no further
			return true
		}
	}
	return false
}
