package stack

import (
	"compress/gzip"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/recording"
)

// leaves returns the values of a JSON document that are not zero, as "path=value".
func leaves(path string, value any) (all []string) {
	switch value := value.(type) {
	case map[string]any:
		for key, one := range value {
			all = append(all, leaves(path+"."+key, one)...)
		}
	case []any:
		for n, one := range value {
			all = append(all, leaves(fmt.Sprint(path, ".", n), one)...)
		}
	case nil:
	default:
		if !reflect.ValueOf(value).IsZero() {
			all = append(all, fmt.Sprint(path, "=", value))
		}
	}
	slices.Sort(all)
	return all
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func leavesOfRecord(t *testing.T, text string) []string {
	t.Helper()
	unpacked, err := gzip.NewReader(base64.NewDecoder(base64.RawStdEncoding, strings.NewReader(strings.TrimPrefix(text, recordPrefix))))
	must(t, err)
	var document any
	must(t, json.NewDecoder(unpacked).Decode(&document))
	return leaves("", document)
}

// levelField matches the fields that said how a release has read the Compose files. They are of no use any more.
var levelField = regexp.MustCompile(`^\.summary\.(level|options|strict|restarts)=`)

func TestRecordsOfEarlierReleasesAreReadWhole(t *testing.T) {
	files, err := filepath.Glob("../provider/testdata/releases/*/containers.json")
	must(t, err)
	records := 0
	for _, file := range files {
		text, err := os.ReadFile(file)
		must(t, err)
		var stored recording.Stored
		must(t, json.Unmarshal(text, &stored))
		for _, i := range stored.Instances {
			if i.Config[app.KeyStack] == "" {
				continue
			}
			records++
			r, err := parseRecord(i.Config[app.KeyArguments])
			if r == nil {
				t.Fatalf("%s: the record of %s can't be read: %v", file, i.Name, err)
			}
			r.Config = storeConfig(r.Config.load())
			read := leavesOfRecord(t, r.encode())
			for _, leaf := range leavesOfRecord(t, i.Config[app.KeyArguments]) {
				if !slices.Contains(read, leaf) && !levelField.MatchString(leaf) {
					t.Errorf("%s: the record of %s loses %s", file, i.Name, leaf)
				}
			}
		}
	}
	if records == 0 {
		t.Error("no recording has a stack")
	}
}

// fill sets everything in a value to something other than zero.
func fill(v reflect.Value) {
	switch {
	case v.Type() == reflect.TypeFor[netip.Addr]():
		v.Set(reflect.ValueOf(netip.MustParseAddr("192.0.2.1")))
	case v.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			fill(field)
		}
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem())
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0))
	case v.Kind() == reflect.Map:
		element := reflect.New(v.Type().Elem()).Elem()
		fill(element)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.ValueOf("key"), element)
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.Kind() == reflect.String, v.Kind() == reflect.Interface:
		v.Set(reflect.ValueOf("text").Convert(v.Type()))
	default:
		v.Set(reflect.ValueOf(1).Convert(v.Type()))
	}
}

// notStored lists what a service never has, what only an apply adds to it, and what must not be in a tag.
var notStored = strings.Fields(`
	Arguments ClosesRoutes
	Drained.0 FixedName Group Listing Overrides Page Proxied RestorePoint Rollout.ClientWait Rollout.FollowsWork Spellings Spots VersionImplied
	App.Alone App.Description App.Floating App.Params App.Restore App.StableName App.Unknown App.VM App.Container.PrefersInit
	App.Secrets App.SecretsUID App.Variables App.Files.0.Content App.Files.0.Volume App.Health.Exec.As App.Health.Exec.Shown
	App.Upstreams.key.type App.Upstreams.key.replicas App.Volumes.0.Common.Files App.Volumes.0.Common.Pool App.Volumes.0.Common.Removed
	App.Volumes.0.Common.Adopts App.Volumes.0.Common.Copied App.Files.0.ReadOnly App.HostPaths App.Volumes.0.Common.Chmod App.Volumes.0.Common.Modes
	App.WrittenPaths Rollout.Accepted Rollout.HasSettleTime App.Container.HasNoEntrypoint App.Volumes.0.Common.FormerKey
	App.Volumes.0.Discard App.Volumes.0.Local App.Volumes.0.Owner App.Volumes.0.Pool`)

func TestEachSettingOfAServiceIsStoredOrListed(t *testing.T) {
	through := func(from, to any) {
		text, err := json.Marshal(from)
		must(t, err)
		must(t, json.Unmarshal(text, to))
	}
	var (
		want          plan.DesiredState
		stored        storedConfig
		before, after any
	)
	fill(reflect.ValueOf(&want).Elem())
	through(storeConfig(want), &stored)
	through(want, &before)
	through(stored.load(), &after)
	for _, leaf := range leaves("", before) {
		path, _, _ := strings.Cut(leaf, "=")
		listed := slices.ContainsFunc(notStored, func(name string) bool { return strings.HasPrefix(path+".", "."+name+".") })
		if kept := slices.Contains(leaves("", after), leaf); kept == listed {
			t.Errorf("%s must be either in storedConfig or in notStored (stored: %t)", path, kept)
		}
	}
}
