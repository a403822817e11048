# shellcheck shell=bash
# The record of the long tier, from which .ci/run resumes. Its parts are the steps and the cases of the suites.
#
# Lines are only appended, so a run may be killed at any time. Each has a checksum of the sources, a part, its result and its times,
# separated by tabs. The last result of a part counts. testing/suites/record.py writes the lines of the cases.

# open_record: must be called before .ci/run gives CARNAX_BIN_DIR its default.
open_record() {
  # shellcheck disable=SC2154
  export CARNAX_CI_RECORD=$target/ci-long-record.tsv CARNAX_CI_SOURCES
  CARNAX_CI_SOURCES=$(checksum_of_sources)
  mkdir -p "$target"
  touch "$CARNAX_CI_RECORD"
}

# A commit does not change the checksum. Other programs and another number of seeds do, because they change what a result means.
checksum_of_sources() {
  {
    echo "${CARNAX_BIN_DIR:-} ${CARNAX_CI_SEEDS:-}"
    # Git also lists deleted files.
    git ls-files -z --cached --others --exclude-standard | LC_ALL=C sort --zero-terminated --unique | xargs --null sha256sum 2>/dev/null || true
  } | sha256sum | cut --characters 1-16
}

# record PART RESULT [TIMES]: does nothing outside the long tier. The step `suites` is represented by its cases.
record() {
  [[ -z ${CARNAX_CI_RECORD:-} || $1 == suites ]] || printf '%s\t%s\t%s\t%s\n' "$CARNAX_CI_SOURCES" "$1" "$2" "${3:-}" >>"$CARNAX_CI_RECORD"
}

# Prints the last line of each part, without the checksum. With $keep_results, the lines of other sources count too, and get a remark.
recorded_results() {
  awk -F '\t' -v sources="$CARNAX_CI_SOURCES" -v keep="${keep_results:-}" '
    NF == 4 && (keep || $1 "" == sources) && !($2 in lines && $3 == "not run") {
      if (!($2 in lines)) order[++count] = $2
      lines[$2] = $2 FS $3 FS $4 FS ($1 "" == sources ? "" : " (other sources)")
    }
    END { for (i = 1; i <= count; i++) print lines[order[i]] }' "$CARNAX_CI_RECORD"
}

passed_parts() {
  recorded_results | awk -F '\t' '$2 == "passed" { print $1 }'
}

# print_record NAME...: prints the result of each part, then those of the named steps and suites that have none.
print_record() {
  recorded_results | awk -F '\t' -v names="$*" '
    function row(result, times, part) { printf "%-8s %21s  %s\n", result, times, part; total++; passed += result == "passed" }
    { row($2, $3, $1 $4); sub(/\[.*/, "", $1); seen[$1] }
    END {
      count = split(names, name, " ")
      for (i = 1; i <= count; i++) if (!(name[i] in seen)) row("not run", "", name[i])
      printf "%d of %d parts of the long tier have passed.\n", passed, total
    }'
}
