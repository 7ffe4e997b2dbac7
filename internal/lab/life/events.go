package life

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// deck has the events of a life.
var deck = []func(*life){
	update("shop"), update("shop"), update("shop"), update("db"), update("notes"), update("nas"),
	badUpdate("shop", Late), badUpdate("shop", Late), (*life).killedUpdate, badUpdate("db", Broken),
	badUpdate("notes", Broken), badUpdate("nas", Broken),
	(*life).changeVariable, (*life).editFile, (*life).editFile, (*life).changeClone,
	(*life).returnToPoint, (*life).returnToPoint,
	night("wiki", Sound), night("wiki", Broken), night("wiki", LiveOnly), night("media", Broken), (*life).majorRelease,
	(*life).accident, (*life).loseServer, (*life).winter,
	(*life).rollProxy, (*life).moveShop,
}

// resourceOf returns the resource that has one of the tags in config.
func resourceOf(name string) string {
	if name == "db" {
		return "shop"
	}
	return name
}

// update changes a tag to the other sound version.
func update(name string) func(*life) {
	return func(l *life) {
		next := map[string]string{"1.0.0": "1.1.0", "1.1.0": "1.0.0"}[l.config.Tags[name]]
		l.t.Logf("%s gets version %s", name, next)
		l.config = l.config.withTag(name, next)
		l.apply(l.config, resourceOf(name))
	}
}

// badUpdate tries a version that fails. The user then undoes the change, without an apply.
func badUpdate(name string, flaw Flaw) func(*life) {
	return func(l *life) {
		for tag := range tags {
			if tags[tag] == flaw {
				l.t.Logf("%s tries version %s (%s)", name, tag, flaw)
				l.apply(l.config.withTag(name, tag), resourceOf(name))
			}
		}
	}
}

// killedUpdate makes sure that each life has a kill. An update of shop has more than 15 steps.
func (l *life) killedUpdate() {
	l.t.Log("an update of shop is killed")
	if run := l.applyUntil(l.config.withTag("shop", "1.3.0"), "shop", 5+l.dice.IntN(11)); !run.Killed {
		l.t.Fatalf("the apply has ended by itself:\n%s", run)
	}
}

func (l *life) changeVariable() {
	l.t.Logf("a variable of shop changes")
	l.config.Mode = fmt.Sprint(l.dice.Int())
	l.apply(l.config, "shop")
}

func (l *life) rollProxy() {
	l.t.Logf("the replicas of the proxy are replaced")
	l.config.Round++
	l.apply(l.config, "door")
}

// moveShop tries a move together with a version that fails, and then moves without it.
func (l *life) moveShop() {
	l.config.Node = Nodes[2]
	l.t.Logf("the data of shop moves to %s", l.config.Node)
	l.apply(l.config.withTag("shop", l.pick("1.2.0", "1.3.0")), "shop")
	l.server.Wait(2 * time.Minute)
	l.apply(l.config, "shop")
}

// editFile edits a file that the software changes too.
func (l *life) editFile() {
	file := l.pick("shop/config/settings.yaml", "shop/config/app.db", "shop/accounts.db")
	l.t.Logf("%s is edited", file)
	l.writeFile(file, fmt.Sprint("edit ", l.dice.Int()))
	l.apply(l.config, "shop")
}

// changeClone applies from a clone that lacks a file, and then from one that has it.
func (l *life) changeClone() {
	const file = "shop/config/app.db"
	l.t.Logf("%s is missing", file)
	l.must(os.Remove(filepath.Join(l.Folder, file)))
	l.apply(l.config, "shop")
	l.t.Logf("%s is back", file)
	l.server.Wait(2 * time.Minute)
	l.writeFile(file, "")
	l.apply(l.config, "shop")
}

// returnToPoint tries a restore point of shop. The plan refuses it unless the images fit.
func (l *life) returnToPoint() {
	seen := l.look()
	point := l.pick(append(seen.pointsOf("shop"), "none")...)
	l.t.Logf("shop returns to %s", point)
	l.apply(l.config.returningTo("shop", point), "shop")
}

// release is a version of a followed tag.
type release struct{ major, minor int }

func (r release) String() string { return fmt.Sprintf("%d.%d.0", r.major, r.minor) }

func (r release) nextMinor() release { return release{r.major, r.minor + 1} }

func (l *life) push(stack string, r release, flaw Flaw) {
	l.latest[stack] = r
	l.server.Release(Build{"life/" + stack, "latest", r.String(), flaw})
}

// night moves a followed tag, and runs the nightly backup and the nightly apply.
func night(stack string, flaw Flaw) func(*life) {
	return func(l *life) {
		l.push(stack, l.latest[stack].nextMinor(), flaw)
		l.config.Rehearses = l.dice.IntN(3) > 0
		l.t.Logf("a night: %s is at %s (%s); wiki rehearses: %t", stack, l.latest[stack], flaw, l.config.Rehearses)
		l.server.Wait(time.Duration(1+l.dice.IntN(3)) * 24 * time.Hour)
		l.backUp()
		l.apply(l.config, "")
	}
}

// majorRelease moves the tag of media to a version that converts its folder. The user accepts that only after a nightly apply.
func (l *life) majorRelease() {
	l.push("media", release{major: l.latest["media"].major + 1}, Sound)
	l.t.Logf("media is at %s", l.latest["media"])
	l.applyUntil(l.config, "", 0)
	l.t.Logf("the user accepts it")
	l.config.Accepted = l.latest["media"].String()
	l.accepted = l.latest["media"].major
	l.applyUntil(l.config, "media", 0)
	l.backUp() // the configuration no longer fits the earlier ones
}

// winter stops a resource, changes it, and backs it up. The start is an update, which may fail.
func (l *life) winter() {
	name := l.pick("shop", "notes", "nas")
	l.t.Logf("%s is stopped for the winter", name)
	l.applyUntil(l.config, name, 0) // it ends an interrupted apply, during which there is no backup
	stopped := l.config
	stopped.Stopped = name
	spring := stopped.withTag(name, l.pick("1.0.0", "1.1.0", "1.3.0"))
	for _, c := range []config{stopped, spring} {
		if run := l.applyUntil(c, name, 0); run.failed() {
			l.t.Fatalf("%s can't be stopped:\n%s", name, run)
		}
	}
	if own := routes[slices.IndexFunc(routes, func(r route) bool { return r.owner == name })]; l.server.Send(own.Write) {
		l.t.Fatalf("%s answers with running = false", name)
	}
	l.server.Wait(90 * 24 * time.Hour)
	l.backUp()
	spring.Stopped = ""
	if run := l.applyUntil(spring, name, 0); !run.failed() {
		l.config = spring
	}
}

// accident erases a file of wiki in the morning. The user first runs `backup now`, and then returns to the backup of the night.
func (l *life) accident() {
	l.t.Logf("an accident in wiki")
	l.applyUntil(l.config, "wiki", 0) // it ends an interrupted apply, during which there is no backup
	l.server.Wait(24 * time.Hour)
	l.clients.round()
	l.backUp()
	nightly := l.newestBackup("wiki")
	pages := routes[slices.IndexFunc(routes, func(r route) bool { return r.owner == "wiki" })]
	if !l.server.Send(pages.Write) {
		l.t.Fatal("wiki doesn't answer")
	}
	l.clients.forgive(func(_ string, r route) bool { return r == pages })
	l.server.Wait(time.Minute)
	l.backUp()
	if run := l.applyUntil(l.config.returningTo("wiki", backupPoint+nightly.ID), "wiki", 0); run.failed() {
		l.t.Fatalf("wiki can't return to its backup:\n%s", run)
	}
	l.mustBeLive(nightly)
	l.server.Wait(time.Minute)
	l.backUp() // as long as the newest backup is that of the accident, a recovery asks for an ID
}

// loseServer recovers the home on an empty server, with one apply.
func (l *life) loseServer() {
	l.t.Logf("the server is lost")
	l.server.Lose()
	l.clients.forgive(func(string, route) bool { return true })
	clear(l.interrupted)
	clear(l.leftAfter)
	recovery := l.config
	recovery.Recovers = true
	l.mustApply(recovery)
	for _, name := range backedUp {
		l.mustBeLive(l.newestBackup(name))
	}
}
