package dump

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/coordd/coordd/api/kvpb"
	"github.com/coordd/coordd/protocol/errtext"
)

// The flags with which Consul's clients mark the keys of locks and semaphores.
const (
	consulLock      = 0x2ddccbc058a50c18
	consulSemaphore = 0xe0f69a2baa414de0
)

// readJSON reads the one JSON value of the input with read.
func (f *File) readJSON(read func(*json.Decoder) error) error {
	if f.DeleteExtra && f.Prefix == "" {
		return errors.New("JSON does not say which keys it covers: for --delete-extra, set --prefix to the prefix of the export")
	}
	d := json.NewDecoder(f.in)
	d.DisallowUnknownFields() // a misspelled field would give an empty value
	if err := read(d); errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errtext.JSONEndsEarly(err) {
		return errCut
	} else if err != nil {
		return err
	}
	if _, err := d.Token(); err != io.EOF {
		return cmp.Or(err, errors.New("text follows the end of the JSON: load each export separately"))
	}
	return nil
}

// readArray calls add for each element of an array, and returns their number.
func readArray[T any](d *json.Decoder, add func(T) error) (n int64, err error) {
	if t, err := d.Token(); t != json.Delim('[') {
		return 0, cmp.Or(err, errors.New("expected a list of keys"))
	}
	for ; d.More(); n++ {
		var element T
		if err = d.Decode(&element); err == nil {
			err = add(element)
		}
		if corrupt, ok := errors.AsType[base64.CorruptInputError](err); ok {
			err = corrupt
		} else if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok { // its text names types of Go
			err = fmt.Errorf("%s cannot be this %.40s: keep the form of the export", cmp.Or(strings.ToLower(wrong.Field), "an entry"), wrong.Value)
		}
		if err != nil {
			return n, fmt.Errorf("entry %d: %w", n+1, err)
		}
	}
	_, err = d.Token()
	return n, err
}

type consulPair struct {
	Key, Namespace, Partition string
	Flags                     uint64
	Value                     []byte
}

// readConsul reads the output of "consul kv export".
func (f *File) readConsul(d *json.Decoder) error {
	space := ""
	_, err := readArray(d, func(p consulPair) error {
		switch space = cmp.Or(space, p.Partition+"/"+p.Namespace); {
		case space != p.Partition+"/"+p.Namespace:
			return errors.New("the export has several namespaces: export each one, and load it with its own --dest-prefix")
		case strings.ContainsRune(p.Key, utf8.RuneError):
			return errEncoding
		case p.Flags == consulLock || p.Flags == consulSemaphore:
			f.Locks++
		case strings.HasSuffix(p.Key, "/") && len(p.Value) == 0:
			f.Folders++
		case p.Value == nil && p.Key != "":
			return errors.New(`the value is missing: for an empty one, write "value": ""`)
		default:
			if p.Flags != 0 && strings.HasPrefix(p.Key, f.Prefix) {
				f.Flagged++
			}
			return f.add(&kvpb.KeyValue{Key: []byte(p.Key), Value: p.Value}, f.in.line)
		}
		return nil
	})
	return err
}

// readEtcd reads the output of "etcdctl get -w json".
func (f *File) readEtcd(d *json.Decoder) error {
	var count, found int64
	var more, values bool
	fields := map[json.Token]any{"header": new(json.RawMessage), "count": &count, "more": &more}
	_, _ = d.Token() // the brace that the caller has seen
	for d.More() {
		name, err := d.Token()
		switch {
		case err != nil:
		case name == "kvs":
			found, err = readArray(d, func(kv *kvpb.KeyValue) error {
				values = values || kv.GetValue() != nil
				return f.add(kv, f.in.line)
			})
		case fields[name] != nil:
			err = d.Decode(fields[name])
		default:
			err = fmt.Errorf("the field %.100q is not part of the output of `etcdctl get -w json`", name)
		}
		if err != nil {
			return err
		}
	}
	switch _, err := d.Token(); {
	case err != nil:
		return err
	case more, count > 0 && found == 0, f.DeleteExtra && count > found:
		return fmt.Errorf("the export has only %d of %d keys: repeat it without --limit, --count-only and filters", found, count)
	case found > 0 && !values:
		return errors.New(`no key has a value: export without --keys-only, or add "value":"" to one key if all are empty`)
	}
	return nil
}
