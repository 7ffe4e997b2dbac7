package etcd

import (
	"fmt"
	"path"
	"strings"
	"testing"
	"testing/synctest"
)

// logOf returns a segment of a cluster's log whose entries end at last, and are marked as committed up to commit.
func logOf(cluster, term, last, commit uint64) string {
	content, crc := appendRecord(nil, 0, crcRecord, nil)
	content, crc = appendRecord(content, crc, metadataRecord, encodeNumbers(1, cluster))
	content, crc = appendRecord(content, crc, stateRecord, encodeNumbers(term, 1, commit))
	content, _ = appendRecord(content, crc, entryRecord, encodeNumbers(0, term, last))
	return string(content) + strings.Repeat("\x00", 64)
}

func TestFounderHasEveryAcknowledgedWrite(t *testing.T) {
	type data struct {
		revision            int64
		cluster, term, last uint64
	}
	for name, row := range map[string]struct {
		members []data
		want    int
	}{
		"the log is ahead of the database":  {[]data{{51, 7, 2, 60}, {50, 7, 2, 61}}, 1},
		"a longer log has an earlier term":  {[]data{{50, 7, 2, 90}, {50, 7, 3, 61}}, 1},
		"the logs are equal":                {[]data{{50, 7, 2, 60}, {51, 7, 2, 60}}, 1},
		"a longer log is of an old cluster": {[]data{{9000, 8, 2, 5}, {50, 7, 9, 900}}, 0},
	} {
		var all []memberData
		for n, d := range row.members {
			all = append(all, memberData{dataFolder{path: fmt.Sprint(n)}, d.revision, parseSegment("", logOf(d.cluster, d.term, d.last, 1))})
		}
		if got := latestOf(all).path; got != fmt.Sprint(row.want) {
			t.Errorf("%s: member %s founds the cluster, want %d", name, got, row.want)
		}
	}
}

func TestWholeLogIsCommittedBeforeTheFounderStarts(t *testing.T) {
	whole := strings.TrimRight(logOf(7, 2, 60, 58), "\x00")
	whole += strings.Repeat("\x00", -len(whole)&7)
	torn, _ := appendRecord(nil, 0, entryRecord, encodeNumbers(0, 2, 61))

	only := fmt.Sprintf(segmentName, 0, 0)
	for name, files := range map[string]map[string]string{
		"after a kill":                   {only: logOf(7, 2, 60, 58)},
		"with an incomplete record":      {only: whole + string(torn[:len(torn)-8])},
		"interrupted in its repair":      {only: "", only + spareSuffix: whole},
		"interrupted in the new segment": {only: whole, fmt.Sprintf(segmentName, 1, 61): ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := withData(t, map[string]int{"0/old": 50})
			h, folder := s.hosts["dcs-0-g1"], path.Join(DataPath, "old/member/wal")
			for file, content := range files {
				h.Write(t, path.Join(folder, file), content)
			}
			s.must(s.found(t.Context(), false))

			first := parseSegment("", h.Read(t, path.Join(folder, fmt.Sprintf(segmentName, 0, 0))))
			added := parseSegment("", h.Read(t, path.Join(folder, fmt.Sprintf(segmentName, 1, 61))))
			if first.intact != "" || first.end().index != 60 || added.state.numbers != [4]uint64{0, 2, 1, 60} || added.cluster() != 7 {
				t.Errorf("%s: the segments are %+v and %+v", name, first, added)
			}
		})
	}
}

func TestRecoveryFailsIfMembersDiffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := withData(t, map[string]int{"0/old": 50})
		s.hosts["dcs-2-g1"].hash = 1
		if err := s.found(t.Context(), false); err == nil || !strings.Contains(err.Error(), "dcs-0-g1 and dcs-2-g1 have different data") {
			t.Errorf("got %v", err)
		}
	})
}
