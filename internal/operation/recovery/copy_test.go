package recovery

import (
	"cmp"
	"io/fs"
	"strings"
	"testing"
	"testing/fstest"
)

type memoryVolume struct{ fstest.MapFS }

func (v memoryVolume) List(folder string) (all []fs.FileInfo, err error) {
	entries, err := v.ReadDir(cmp.Or(folder[1:], "."))
	for _, entry := range entries {
		info, _ := entry.Info()
		all = append(all, info)
	}
	return all, err
}

func (v memoryVolume) Read(name string) (string, error) {
	content, err := v.ReadFile(name[1:])
	return string(content), err
}

func (v memoryVolume) Append(name, text string) error {
	v.MapFS[name[1:]].Data = append(v.MapFS[name[1:]].Data, text...)
	return nil
}

func TestCopyOfPostgreSQLDoesNotActAsTheOriginal(t *testing.T) {
	const noWorkers, noJobs = "max_logical_replication_workers = 0", "cron.launch_active_jobs = off"
	for name, row := range map[string]struct {
		folder string
		files  map[string]string
		want   string
	}{
		"without subscriptions":         {"", map[string]string{"global/6100": ""}, ""},
		"with subscriptions":            {"", map[string]string{"global/6100": "page"}, noWorkers},
		"after VACUUM FULL":             {"", map[string]string{"global/17001": "page"}, noWorkers},
		"in the folder of Patroni":      {"pgdata/", map[string]string{"global/6100": "page"}, noWorkers},
		"in the folder of version 18":   {"18/docker/", map[string]string{"global/6100": "page"}, noWorkers},
		"with pg_cron in its arguments": {"", map[string]string{"global/6100": "", "postmaster.opts": "shared_preload_libraries=pg_cron"}, noJobs},
	} {
		v := memoryVolume{fstest.MapFS{row.folder + "PG_VERSION": {}, row.folder + autoConf: {Data: []byte("work_mem = 1")}}}
		for file, content := range row.files {
			v.MapFS[row.folder+file] = &fstest.MapFile{Data: []byte(content)}
		}

		_, err := quietDatabases(v, "/", dataDepth)
		if got, _ := v.Read("/" + row.folder + autoConf); err != nil || strings.TrimSpace(got) != strings.TrimSpace("work_mem = 1\n"+row.want) {
			t.Errorf("%s: got %q (%v), want %q added", name, got, err, row.want)
		}
	}
}
