package etcd

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"path"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file reads the write-ahead log of a stopped member, and marks all its entries as committed.
//
// etcd acknowledges a write as soon as a majority has the entry, and saves the fact that it is committed only with the next entry. force-new-cluster drops
// all entries without that mark. So it loses the last acknowledged writes, and before etcd 3.5.22 and 3.6.1 it may drop them from the log but leave them in
// the database, after which new members differ from the founder. A Raft election would choose the most recent log and commit all of it, and so does this.
//
// etcd has no command for that, and its package for the log works only on local files. The format is the same in etcd 3.4 to 3.7 (server/storage/wal).

// The types of records.
const (
	metadataRecord = 1 // member ID (field 1) and cluster ID (2)
	entryRecord    = 2 // term (2) and index (3)
	stateRecord    = 3 // term (1), vote (2) and the index of the last committed entry (3)
	crcRecord      = 4 // begins a segment, and continues the checksum of the previous one
	snapshotRecord = 5 // index (1) and term (2)
)

const segmentName = "%016x-%016x.wal" // sequence number, and index of the first entry

// spareSuffix ends the name of the copy that commitLog keeps while it rewrites a segment. etcd ignores such a file.
const spareSuffix = ".spare"

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// logPosition identifies an entry of the log. Of two logs of one cluster, the one with the later position has every committed entry of the other.
type logPosition struct{ term, index uint64 }

func (p logPosition) compare(other logPosition) int {
	return cmp.Or(cmp.Compare(p.term, other.term), cmp.Compare(p.index, other.index))
}

// segment summarizes one file of the log.
type segment struct {
	name            string
	metadata        []byte
	state           message
	entry, snapshot logPosition // the last of each; zero if there is none
	crc             uint32
	size            int // of the complete records
	// intact is the part of the file before a record that a power failure has left incomplete. It is empty if there is no such record.
	intact  string
	isSpare bool // intact comes from the copy
}

func (s segment) cluster() uint64 { return decode(s.metadata).numbers[2] }

// end returns the position of the last entry. A snapshot from the leader stands for all entries up to its position.
func (s segment) end() logPosition {
	return slices.MaxFunc([]logPosition{s.entry, s.snapshot}, logPosition.compare)
}

func (f dataFolder) logFolder() string { return path.Join(f.path, "member/wal") }

// isEmpty reports whether a segment says nothing about the log, as after an interrupted commitLog.
func (s segment) isEmpty() bool { return s.state.numbers == [4]uint64{} && s.end() == logPosition{} }

// readLog returns the last segment of the log that isn't empty. If that has no entry, the position comes from an earlier one.
func (f dataFolder) readLog(ctx context.Context) (last segment, err error) {
	_, files, err := f.machine.ReadFile(ctx, f.peer.Instance, f.logFolder())
	if err != nil {
		return last, fmt.Errorf("could not read %s in %s: %w", f.logFolder(), f.peer.Instance, err)
	}

	for _, file := range slices.Backward(slices.Sorted(slices.Values(files))) {
		name := strings.TrimSuffix(file, spareSuffix)
		if !strings.HasSuffix(name, ".wal") {
			continue
		}
		s, err := f.readSegment(ctx, name)
		if err != nil {
			return last, err
		}
		if last.isEmpty() {
			last = s
		}
		last.entry = s.entry
		if s.entry.index > 0 {
			break
		}
	}
	if last.metadata == nil {
		return last, fmt.Errorf("the log in %s of %s is missing or damaged", f.logFolder(), f.peer.Instance)
	}
	return last, nil
}

// readSegment reads a segment, or its spare copy if an interrupted commitLog has left more records there.
func (f dataFolder) readSegment(ctx context.Context, name string) (segment, error) {
	at := path.Join(f.logFolder(), name)
	content, _, err := f.machine.ReadFile(ctx, f.peer.Instance, at)
	spare, _, spareErr := f.machine.ReadFile(ctx, f.peer.Instance, at+spareSuffix) // empty if there is none
	if err := errors.Join(err, spareErr); err != nil {
		return segment{}, fmt.Errorf("could not read %s in %s: %w", at, f.peer.Instance, err)
	}

	s, fromSpare := parseSegment(name, content), parseSegment(name, spare)
	if fromSpare.size <= s.size {
		return s, nil
	}
	fromSpare.intact, fromSpare.isSpare = spare, true
	return fromSpare, nil
}

// parseSegment reads records until the unused rest of the file, which is filled with zeros, or until a record is incomplete.
func parseSegment(name, content string) segment {
	s := segment{name: name}
	for rest := []byte(content); len(rest) >= 8 && binary.LittleEndian.Uint64(rest) != 0; {
		frame := binary.LittleEndian.Uint64(rest)
		length, padding := frame&(1<<56-1), frame>>56&7
		if uint64(len(rest)) < 8+length+padding || !s.add(decode(rest[8:8+length])) {
			s.intact = content[:len(content)-len(rest)]
			break
		}
		rest = rest[8+length+padding:]
		s.size = len(content) - len(rest)
	}
	return s
}

// add takes the next record into account. It returns false if the record is damaged.
func (s *segment) add(record message) bool {
	kind, crc := record.numbers[1], uint32(record.numbers[2])
	if kind == 0 || (kind != crcRecord && crc != crc32.Update(s.crc, castagnoli, record.data)) {
		return false
	}
	s.crc = crc

	switch m := decode(record.data); kind {
	case metadataRecord:
		s.metadata = slices.Clone(record.data)
	case entryRecord:
		s.entry = logPosition{term: m.numbers[2], index: m.numbers[3]}
	case stateRecord:
		s.state = m
	case snapshotRecord:
		s.snapshot = logPosition{term: m.numbers[2], index: m.numbers[1]}
	}
	return true
}

// commitLog marks all entries as committed. It appends a segment, and changes one only if it has a copy, so that an interruption loses nothing.
func (f dataFolder) commitLog(ctx context.Context, last segment) error {
	if last.state.numbers[3] >= last.end().index {
		return nil
	}
	var sequence, first uint64
	if _, err := fmt.Sscanf(last.name, segmentName, &sequence, &first); err != nil {
		return fmt.Errorf("the log of %s has a file with the unexpected name %s: %w", f.peer.Instance, last.name, err)
	}
	uid, gid, err := f.owner(ctx)
	if err != nil {
		return err
	}

	files := [][2]string{{fmt.Sprintf(segmentName, sequence+1, last.end().index+1), string(last.commitAll())}}
	if last.intact != "" { // etcd cuts off an incomplete record only in the last segment
		files = slices.Insert(files, 0, [2]string{last.name, last.intact})
	}
	if last.intact != "" && !last.isSpare {
		files = slices.Insert(files, 0, [2]string{last.name + spareSuffix, last.intact})
	}
	for _, file := range files {
		at := path.Join(f.logFolder(), file[0])
		if err := f.machine.PushFile(ctx, f.peer.Instance, renderer.File{Path: at, Content: file[1], Mode: 0o600, UID: uid, GID: gid}); err != nil {
			return fmt.Errorf("could not write %s in %s: %w", at, f.peer.Instance, err)
		}
	}
	return f.remove(ctx, path.Join(f.logFolder(), last.name+spareSuffix))
}

// commitAll returns the content of a segment that follows s, and says that all entries are committed.
func (s segment) commitAll() (content []byte) {
	state := encodeNumbers(max(s.state.numbers[1], s.end().term), s.state.numbers[2], s.end().index)
	content, crc := appendRecord(nil, s.crc, crcRecord, nil)
	content, crc = appendRecord(content, crc, metadataRecord, s.metadata)
	content, _ = appendRecord(content, crc, stateRecord, state)
	return content
}

// appendRecord appends a record to a segment whose checksum so far is crc, and returns the new content and checksum.
func appendRecord(content []byte, crc uint32, kind uint64, data []byte) ([]byte, uint32) {
	crc = crc32.Update(crc, castagnoli, data)
	record := protowire.AppendBytes(protowire.AppendTag(encodeNumbers(kind, uint64(crc)), 3, protowire.BytesType), data)
	frame, padding := uint64(len(record)), uint64(-len(record)&7)
	if padding > 0 {
		frame |= (0x80 | padding) << 56
	}
	return slices.Concat(binary.LittleEndian.AppendUint64(content, frame), record, make([]byte, padding)), crc
}

// message is a decoded protocol buffer. The messages of the log have numbers in their fields 1 to 3, and at most one field of bytes.
type message struct {
	numbers [4]uint64 // by field number
	data    []byte
}

// decode returns the zero value for a damaged message.
func decode(raw []byte) (m message) {
	for len(raw) > 0 {
		field, kind, size := protowire.ConsumeField(raw)
		if size < 0 {
			return message{}
		}
		switch value := raw[protowire.SizeTag(field):size]; {
		case kind == protowire.VarintType && int(field) < len(m.numbers):
			m.numbers[field], _ = protowire.ConsumeVarint(value)
		case kind == protowire.BytesType:
			m.data, _ = protowire.ConsumeBytes(value)
		}
		raw = raw[size:]
	}
	return m
}

// encodeNumbers returns a protocol buffer with the numbers in its fields 1, 2 and so on.
func encodeNumbers(numbers ...uint64) (raw []byte) {
	for n, number := range numbers {
		raw = protowire.AppendVarint(protowire.AppendTag(raw, protowire.Number(n+1), protowire.VarintType), number)
	}
	return raw
}
