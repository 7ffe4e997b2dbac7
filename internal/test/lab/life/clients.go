package life

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"sync"
)

// route is a way to a file of a workload.
type route struct {
	owner string
	Write
}

// writes is a set of the texts of writes.
type writes map[string]bool

var oneWrite = regexp.MustCompile(`<[^<>]*>`)

func (w writes) addFrom(content string) {
	for _, text := range oneWrite.FindAllString(content, -1) {
		w[text] = true
	}
}

func writesIn(content string) writes {
	found := writes{}
	found.addFrom(content)
	return found
}

// clients write by each route, and keep a record of what was acknowledged.
type clients struct {
	server Server

	mu     sync.Mutex // also keeps writes apart
	routes []route
	sent   int
	owed   map[string]string // the owners of the writes that must be somewhere, by their texts
}

func newClients(server Server) *clients {
	return &clients{server: server, owed: map[string]string{}}
}

func (c *clients) use(routes []route) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.routes = routes
}

func (c *clients) ways() []route {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.routes)
}

// round sends one write by each route.
func (c *clients) round() {
	for _, r := range c.ways() {
		c.send(r)
	}
}

// send reports whether a write was acknowledged.
func (c *clients) send(r route) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sent++
	r.Text = fmt.Sprintf("<%d,%s,%s%s>", c.sent, r.Way, r.Instance, r.File)
	acknowledged := c.server.Send(r.Write)
	if acknowledged {
		c.owed[r.Text] = r.owner
	}
	return acknowledged
}

// record returns the writes that must be somewhere.
func (c *clients) record() map[string]string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.owed)
}

// claim adds a write that has come from a backup or an import.
func (c *clients) claim(text, owner string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.owed[text] = owner
}

// forgive takes writes out of the record, because the user has agreed to their loss or has caused it.
func (c *clients) forgive(lost func(text string) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.owed, func(text, _ string) bool { return lost(text) })
}
