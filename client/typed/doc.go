// Package typed stores values of Go types as JSON, and follows their changes. A [Value] is one key,
// and a [Map] is all keys below a prefix.
//
//	config := typed.NewValue(c, "config", Config{Workers: 4})
//	_, err := config.Update(ctx, func(cfg *Config) error { cfg.Workers++; return nil })
//	...
//	for cfg, err := range config.Watch(ctx) { // the present value, and then each new one
//		if err != nil {
//			log.Print(err)
//			continue // the loop ends by itself if the error is final
//		}
//		use(cfg)
//	}
//
// Both types only name keys. They hold no values and need no Close, and any number of goroutines may
// use them. Each call returns values of its own, which the caller may change. Reads ask the cluster,
// and see every write that finished before them.
//
// # Updates
//
// Update reads a value, lets a function change it, and writes it if the key has not changed in
// between. Otherwise it calls the function again with the new value. So no update is lost, and the
// function must have no other effects. The key keeps its lease.
//
// Update writes nothing if the function returns an error, or if one of its conditions is false. With
// the condition concurrency.Holds, only the holder of a lock can write. After client.ErrUnknownOutcome,
// the update may or may not have been applied.
//
// # Watches
//
// Watch yields the present state, and then each change in order. It continues after lost connections
// and restarts of members. If the cluster has compacted changes that the loop has not received, or
// the loop is too far behind, Watch skips to the present state. That is after 64 changes for a Value,
// and cache.DefaultHistory for a Map. It never goes back, and never misses the latest state.
//
// Each running loop has a cache of its own (package cache), with one goroutine, all watched keys, and
// that many changes. The cache ends with the loop. Watch yields a last error when it cannot continue:
// the cause of its context, client.ErrClosed, or an error of the cluster such as errs.ErrPermissionDenied.
//
// # Values that do not decode
//
// Anybody with the permission can write a value that is no JSON of the type. Such a value is never
// taken for a missing one, and never replaced by accident. Get, All and Update return a [*DecodeError].
// Watch yields that error and continues, so a program can keep its last good value. Put replaces the value.
//
// # Options for configurations
//
// Without options, package encoding/json defines what decodes. Missing fields are zero. Unknown
// fields are ignored, so an Update by an older version of a program drops the fields of a newer one.
// A Value that people edit, or that several versions share, should have options:
//
//	config := typed.NewValue(c, "config", Config{Workers: 4}).
//		WithDefaults().WithValidation(Config.Check).WithUnknownKept(func(err error) { log.Print(err) })
//
// With any option, a field that occurs twice does not decode. Neither does null in place of the whole
// value, except for a type such as a map or a slice. Names match in any case. A field whose type
// encodes or decodes itself, such as time.Time, counts as one value without fields.
//
// With [Value.WithDefaults], Update stores the defaults, so those of a later version of the program do not apply.
//
// A Map has no options. To update one of its keys with options, create a Value for that key.
package typed
