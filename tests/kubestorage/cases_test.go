package kubestorage

import (
	"path"
	"reflect"
	"runtime"
	"strings"

	"k8s.io/apiserver/pkg/features"
	kube "k8s.io/apiserver/pkg/storage/testing"
	"k8s.io/component-base/featuregate"
)

// A group is a list of Kubernetes' test functions that need the same setup.
type group struct {
	name      string
	cached    bool                         // the watch cache is in front of the store
	serial    bool                         // no other test may run at the same time
	gates     map[featuregate.Feature]bool // they are global, so a group with gates is serial, too
	flags     []string                     // for the members
	badKeys   bool                         // the store cannot find the name of a deleted pod in its key
	functions []any
}

// leftOut has the exported functions that no group calls, with the reason.
var leftOut = map[string]string{
	"RunBenchmarkStoreList":       "a benchmark",
	"RunBenchmarkStoreStats":      "a benchmark",
	"RunBenchmarkWriteThroughput": "a benchmark",
}

var groups = []group{
	{name: "write", functions: []any{
		kube.RunTestCreate,
		kube.RunTestCreateWithKeyExist,
		kube.RunTestCreateWithTTL,
		kube.RunTestGuaranteedUpdate,
		kube.RunTestGuaranteedUpdateChecksStoredData,
		kube.RunTestGuaranteedUpdateWithConflict,
		kube.RunTestGuaranteedUpdateWithSuggestionAndConflict,
		kube.RunTestGuaranteedUpdateWithTTL,
		kube.RunTestKeySchema,
		kube.RunTestOptimisticConcurrency,
		kube.RunTestTransformationFailure,
		kube.RunTestUpdateOnce,
	}},
	{name: "delete", functions: []any{
		kube.RunTestConditionalDelete,
		kube.RunTestDeleteOnce,
		kube.RunTestDeleteWithConflict,
		kube.RunTestDeleteWithSuggestion,
		kube.RunTestDeleteWithSuggestionAndConflict,
		kube.RunTestDeleteWithSuggestionOfDeletedObject,
		kube.RunTestPreconditionalDeleteWithOnlySuggestionPass,
		kube.RunTestPreconditionalDeleteWithSuggestion,
		kube.RunTestUnconditionalDelete,
		kube.RunTestValidateDeletionWithOnlySuggestionValid,
		kube.RunTestValidateDeletionWithSuggestion,
	}},
	// The subtests read an object with a short TTL, so they must not wait for their turn behind other tests.
	{name: "get", serial: true, functions: []any{kube.RunTestGet}},
	{name: "list", functions: []any{
		kube.RunTestCompactRevision,
		kube.RunTestConsistentList,
		kube.RunTestGetListNonRecursive,
		kube.RunTestGetListRecursivePrefix,
		kube.RunTestList,
		kube.RunTestListContinuation,
		kube.RunTestListContinuationWithFilter,
		kube.RunTestListInconsistentContinuation,
		kube.RunTestListPaginationRareObject,
		kube.RunTestListPaging,
		kube.RunTestListResourceVersionMatch,
		kube.RunTestNamespaceScopedList,
		kube.RunTestStats,
	}},
	{name: "watch", functions: []any{
		kube.RunSendInitialEventsBackwardCompatibility,
		kube.RunTestClusterScopedWatch,
		kube.RunTestDelayedWatchDelivery,
		kube.RunTestDeleteTriggerWatch,
		kube.RunTestNamespaceScopedWatch,
		kube.RunTestWatch,
		kube.RunTestWatchContextCancel,
		kube.RunTestWatchDeleteEventObjectHaveLatestRV,
		kube.RunTestWatchError,
		kube.RunTestWatchFromNonZero,
		kube.RunTestWatchFromZero,
		kube.RunTestWatchInitializationSignal,
		kube.RunTestWatchMultiKeyTransaction,
		kube.RunTestWatchResync,
		kube.RunTestWatcherTimeout,
		kube.RunWatchErrorIsBlockingFurtherEvents,
	}},
	{name: "badkeys", badKeys: true, functions: []any{kube.RunTestWatchWithoutPrevKVReverseError}},
	{name: "progress", flags: []string{"--watch-progress-notify-interval=1s"}, functions: []any{
		kube.RunOptionalTestProgressNotify,
		kube.RunTestWatchDispatchBookmarkEvents,
	}},
	// These functions set a feature gate themselves.
	{name: "watchlist", serial: true, functions: []any{
		kube.RunWatchListMatchSingle,
		kube.RunWatchSemanticInitialEventsExtended,
		kube.RunWatchSemantics,
	}},
	{name: "corrupt", functions: []any{
		kube.RunTestDeleteExpectedTransformOrDecodeError,
		kube.RunTestDeleteWithConflictAndMissingExpectedTransformOrDecodeError,
		kube.RunTestDeleteWithSuggestionAndMissingExpectedTransformOrDecodeError,
		kube.RunTestGetListWithErrorAggregation,
		kube.RunTestWatchWithUnsafeDelete,
	}},
	{name: "strict", gates: gate(features.AllowUnsafeMalformedObjectDeletion, false), functions: []any{
		kube.RunTestGetListWithoutErrorAggregation,
	}},
	// Without the gate, the store reads with Range instead of RangeStream, as earlier releases of Kubernetes do.
	{name: "unstreamed", gates: gate(features.EtcdRangeStream, false), functions: []any{
		kube.RunTestList,
		kube.RunWatchListMatchSingle,
		kube.RunWatchSemanticInitialEventsExtended,
		kube.RunWatchSemantics,
	}},
	// Only the cache sends bookmarks. For a consistent read, it requests a progress notification from a member.
	{name: "cached", cached: true, serial: true, functions: []any{
		kube.RunTestGetListNonRecursive,
		kube.RunTestOptionalWatchBookmarksWithCorrectResourceVersion,
		kube.RunTestStats,
		kube.RunWatchSemanticInitialEventsExtended,
		kube.RunWatchSemantics,
	}},
}

func gate(f featuregate.Feature, on bool) map[featuregate.Feature]bool {
	return map[featuregate.Feature]bool{f: on}
}

// nameOf returns the name of a function without its package.
func nameOf(function any) string {
	return strings.TrimPrefix(path.Ext(runtime.FuncForPC(reflect.ValueOf(function).Pointer()).Name()), ".")
}
