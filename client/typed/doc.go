// Package typed stores values of Go types as JSON, and follows their changes. A [Value] is one key,
// and a [Map] is all keys below a prefix.
//
//	config := typed.NewValue(c, "config", Config{Workers: 4})
//	_, err := config.Update(ctx, func(cfg *Config) error { cfg.Workers++; return nil })
//	...
//	current := config.Follow(ctx, warn) // once
//	cfg, err := current(ctx)            // before each piece of work, which must not start after an error
//
// Both types only name keys. They hold no values and need no Close, and any number of goroutines may
// use them. Each call except Follow returns values of its own, which the caller may change. Get and
// All ask the cluster, and see every write that finished before them.
//
// # Updates
//
// Update reads a value, lets a function change it, and writes it if the key has not changed in
// between. Otherwise it calls the function again with the new value. So no update is lost, and the
// function must have no other effects. The key keeps its lease.
//
// Update changes only what the function has changed. Stored fields that the type lacks stay, at any
// depth, so an older version of a program keeps the fields of a newer one. So do the digits of a number
// that is too large for a float64. Both go when the function deletes their entry of a map, or sets their
// pointer to nil. They stay at their place if the function moves a value from one field to another. Update
// also stores the fields of the type that were missing. Put replaces the whole value.
//
// Where Update cannot keep them, it returns an error:
//   - The function may add, move and remove the elements of a slice. It may not change or replace an
//     element that has them, because they may not belong to the new element. Nor does Update choose
//     between elements that differ only in them.
//   - The function may not change a value whose type encodes or decodes itself, if the stored form has
//     names or large numbers that the type does not write.
//   - It may not empty a field that has them, if an embedded pointer promotes that field.
//   - It may not change an object in which a name occurs twice.
//
// Update writes nothing if the function returns an error, or if one of its conditions is false. With
// the condition concurrency.Holds, only the holder of a lock can write. After client.ErrUnknownOutcome,
// the update may or may not have been applied. [Value.If] and [Map.If] add conditions to all writes.
//
// # Watches
//
// Watch yields the present state, and then each change in order. It continues after lost connections
// and restarts of members. If the cluster has compacted changes that the loop has not received, or
// the loop is too far behind, Watch skips to the present state. That is after 64 changes for a Value,
// and cache.DefaultHistory for a Map. It never goes back, and never misses the latest state.
//
// Each Follow and each loop has a cache of its own (package cache), with one goroutine, all watched keys, and
// that many changes. The cache ends with the loop. Watch yields a last error when it cannot continue:
// the cause of its context, client.ErrClosed, or an error of the cluster such as errs.ErrPermissionDenied.
//
// # Values that do not decode
//
// Anybody with the permission can write a value that is no JSON of the type. Such a value is never
// taken for a missing one, and never replaced by accident. Get, All and Update return a [*DecodeError].
// Watch yields that error and continues. Put replaces the value.
//
// A running process can keep its last valid value, but a restarted one has none. It must not work with
// its defaults, because it would differ from the others. [Value.Follow] implements that rule. It does not
// search the history: a version with stricter validation would find a value that no other process uses.
//
// # Values that people write
//
// A value may begin with a byte order mark. A time.Duration is a string such as "5s", or a number of
// nanoseconds. Programs write numbers, which every JSON decoder of Go accepts. UTF-16 is refused.
//
// # Options for configurations
//
// Without options, package encoding/json defines all else. Missing fields are zero, and reads
// ignore unknown ones. A value that people edit, or that several versions share, should have options:
//
//	config := typed.NewValue(c, "config", Config{Workers: 4}).
//		WithDefaults().WithValidation(Config.Check).WithUnknownKept(warn).WithStrictUTF8()
//
// With any option, a field that occurs twice does not decode. Neither does null in place of the whole
// value, except for a type such as a map or a slice. Names match in any case, unless the tag has
// case:strict. A field whose type encodes or decodes itself, such as time.Time, counts as one value
// without fields. The names that a map with the tag option embed takes are not unknown. Do not add
// the name of a field to such a map, because encoding/json would read that entry into the field.
//
// With [Value.WithDefaults], Update stores the defaults, so those of a later version of the program do not apply.
package typed
