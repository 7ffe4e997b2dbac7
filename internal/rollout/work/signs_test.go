package work

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/sockets"
)

var web = Instance{Name: "web", Replica: "web/0"}

func TestSignsOfWork(t *testing.T) {
	socket := func(state sockets.State, local, remote uint16) sockets.Socket {
		address := netip.MustParseAddr("10.0.0.1")
		return sockets.Socket{State: state, Local: netip.AddrPortFrom(address, local), Remote: netip.AddrPortFrom(address, remote)}
	}
	connection := func(local, remote uint16) func(int, *sample) {
		return func(n int, s *sample) {
			if n == 9 {
				s.sockets = []sockets.Socket{socket(sockets.Listening, 8080, 0), socket(sockets.Established, local, remote)}
			}
		}
	}
	restarts := func(n int, s *sample) {
		if n < 9 {
			s.counters[web] = counters{cpu: time.Hour, written: 1e9}
		}
	}
	replaced := func(_ int, s *sample) {
		s.counters = map[Instance]counters{{Name: web.Name, Replica: web.Replica, IsNew: true}: s.counters[web]}
	}
	burst := func(n int, s *sample) { s.counters[Instance{Name: "db"}] = counters{written: int64(min(n, 5)) * 1e9} }
	const quiet, busy, writes, outside = "quiet", "busy", "writes", "outside"

	for name, c := range map[string]struct {
		each    counters // what one service does in ten seconds
		usual   rates
		edit    func(int, *sample)
		seconds int // 0 for two minutes
		want    string
	}{
		"a broken page under our requests": {each: counters{cpu: 300 * time.Millisecond, written: 500_000}, want: quiet},
		"a small migration":                {each: counters{cpu: 1200 * time.Millisecond, written: 1_000_000}, want: writes},
		"a copy without CPU":               {each: counters{written: 47_000_000}, want: writes},
		"a recorder":                       {each: counters{cpu: 5 * time.Second, written: 5e7}, usual: rates{cpu: 25, written: 2.5e8}, want: quiet},
		"a new version with the usual CPU": {each: counters{cpu: 5 * time.Second}, usual: rates{cpu: 25}, edit: replaced, want: busy},
		"a migration beside usual writes":  {each: counters{written: 5e6}, usual: rates{written: 6e6}, want: writes},
		"a large migration":                {each: counters{written: 47_000_000}, seconds: 10, want: writes},
		"a few writes in a short time":     {each: counters{written: 1_000_000}, seconds: 10, want: busy},
		"a crash loop":                     {each: counters{cpu: 5 * time.Second}, want: busy},
		"a scan of a table":                {each: counters{read: 10_000_000}, want: busy},
		"less than a minute":               {seconds: 50, want: busy},
		"writes more than a minute ago":    {edit: burst, want: quiet},
		"a restart":                        {edit: restarts, want: quiet},
		"an instance without counters":     {edit: func(n int, s *sample) { s.isComplete = n != 9 }, want: busy},
		"refused connections":              {each: counters{failedConnects: 1}, want: outside},
		"a database outside":               {edit: connection(40000, 5432), want: outside},
		"a service of the stack":           {edit: connection(40000, 8080), want: quiet},
		"a visitor":                        {edit: connection(8080, 40000), want: quiet},
		"a check for updates":              {edit: connection(40000, 443), want: quiet},
		"the same without TLS":             {edit: connection(40000, 80), want: quiet},
	} {
		var (
			samples []sample
			sum     counters
		)
		for n := 0; n <= 12 && (c.seconds == 0 || n*10 <= c.seconds); n++ {
			s := sample{at: time.Unix(int64(n)*10, 0), counters: map[Instance]counters{web: sum}, isComplete: true}
			if c.edit != nil {
				c.edit(n, &s)
			}
			samples = lastMinute(append(samples, s))
			sum = sum.addIncrease(counters{}, c.each)
		}

		got := busy
		switch w := evaluate(samples, map[string]rates{web.Replica: c.usual}); {
		case w.IsQuiet && !w.LastProgress.IsZero():
			got = "quiet, and writes"
		case w.HasExternalDB:
			got = outside
		case w.IsQuiet:
			got = quiet
		case !w.LastProgress.IsZero():
			got = writes
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestCountersOfProc(t *testing.T) {
	const processes = `1 (init) S 0 1 1 0 -1 4194560 900 800 0 0 1 2 30 40 20 0 1 0 77 1 2
rchar: 99
read_bytes: 4096
write_bytes: 8192
cancelled_write_bytes: 4096
7 (a) b (1) 2) R 1 7 7 0 -1 4194560 900 800 0 0 100 0 0 0 20 0 1 0 77 1 2
write_bytes: 8
`
	if got, err := parseProcesses(processes); err != nil || got != (counters{cpu: 1730 * time.Millisecond, read: 4096, written: 8200}) {
		t.Errorf("got %+v: %v", got, err)
	}
	if _, err := parseProcesses("1 (init) S 0 1 1 0 -1 4194560 900 800 0 0 1 2 30 40 20 0 1 0 77 1 2\n"); err == nil {
		t.Error("a kernel that counts no bytes looks quiet")
	}
	if got := parseFailedConnects("Ip: A B\nIp: 1 2\nTcp: ActiveOpens AttemptFails\nTcp: 9 3\n"); got != 3 {
		t.Errorf("got %d refused connections", got)
	}
}

func TestWhatAnInstanceUsuallyWrites(t *testing.T) {
	const megabyte = 1_000_000
	for name, c := range map[string]struct {
		age                 time.Duration
		total, inSixSeconds int64   // megabytes
		want                float64 // megabytes a minute
	}{
		"steady writes":                {10 * time.Minute, 100, 1, 10},
		"a new database":               {time.Minute, 100, 0, 0},
		"a checkpoint":                 {1000 * time.Minute, 1000, 50, 4},
		"writes twice a minute":        {1000 * time.Minute, 20_000, 0, 20},
		"a camera that records by day": {1000 * time.Minute, 20_000, 6, 60},
	} {
		at := time.Unix(0, 0).Add(c.age)
		before := []sample{
			{at: at, counters: map[Instance]counters{web: {written: c.total * megabyte}}},
			{at: at.Add(6 * time.Second), counters: map[Instance]counters{web: {written: (c.total + c.inSixSeconds) * megabyte}}},
		}
		if got := computeBaselines(before)[web.Replica].written / megabyte; got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestWhichOutputShowsProgress(t *testing.T) {
	for line, want := range map[string]bool{
		"Migrating: step N of 33":        true,
		"[N/33] add_index_to_users":      true,
		"\x1b[32mN/33\x1b[0m (0 errors)": true,
		"0%\rN%":                         true,
		"applied N/33.":                  true,
		"copying rows... N.5%":           true,
		"step 3 of 33, N seconds":        false,
		"database not ready, retry N/33": false,
		"Waiting for db (N of 60)":       false,
		"GET /N/33 HTTP/1.1":             false,
		"N/04/2027 started":              false,
		"heartbeat N":                    false,
	} {
		p := stepCounters{}
		output := func(n string) string { return "start\n" + strings.ReplaceAll(line, "N", n) + "\r\n" }
		if p.advances("web", output("1")) || p.advances("web", output("2")) != want || p.advances("web", output("2")) {
			t.Errorf("%q: want progress only at its second number: %t", line, want)
		}
	}
}
