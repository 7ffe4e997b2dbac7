package life

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"sync"
)

// route is a file in an instance that clients write to, and the network path to it. Its Write.Text is left empty.
type route struct {
	owner string // the name of the workload
	Write
}

// writes is a set of writes. Each write is a unique string in angle brackets, so it can be recognized in any file, snapshot or backup.
type writes map[string]bool

var writePattern = regexp.MustCompile(`<[^<>]*>`)

// addFrom adds all writes that occur in content.
func (w writes) addFrom(content string) {
	for _, text := range writePattern.FindAllString(content, -1) {
		w[text] = true
	}
}

func writesIn(content string) writes {
	found := writes{}
	found.addFrom(content)
	return found
}

// clients simulates the users of the services. It sends writes and records those that were acknowledged, which the server must then keep.
type clients struct {
	server Server

	mu           sync.Mutex // guards the fields below, and serializes the writes
	routes       []route
	sent         int               // number of writes sent, which makes each text unique
	acknowledged map[string]string // maps each write that must not be lost to the name of its workload
}

func newClients(server Server) *clients {
	return &clients{server: server, acknowledged: map[string]string{}}
}

func (c *clients) setRoutes(routes []route) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.routes = routes
}

func (c *clients) currentRoutes() []route {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.routes)
}

// writeRound sends one write over each route.
func (c *clients) writeRound() {
	for _, r := range c.currentRoutes() {
		c.send(r)
	}
}

// send sends a new write over r, and reports whether it was acknowledged.
func (c *clients) send(r route) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sent++
	r.Text = fmt.Sprintf("<%d,%s,%s%s>", c.sent, r.Way, r.Instance, r.File)
	acknowledged := c.server.Send(r.Write)
	if acknowledged {
		c.acknowledged[r.Text] = r.owner
	}
	return acknowledged
}

// acknowledgedWrites returns the writes that must not be lost, each with the name of its workload.
func (c *clients) acknowledgedWrites() map[string]string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.acknowledged)
}

// expectWrite treats a write as acknowledged because it was restored from a backup or imported.
func (c *clients) expectWrite(text, owner string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.acknowledged[text] = owner
}

// allowLoss forgets the writes for which lost returns true, because the user has agreed to their loss or has caused it.
func (c *clients) allowLoss(lost func(text string) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.acknowledged, func(text, _ string) bool { return lost(text) })
}
