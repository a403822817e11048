import assert from 'node:assert/strict';
import { test } from 'node:test';

import { errorFromProblem, withSideEffects } from '../src/error.js';
import { REASONS } from '../src/reason.js';

const PROBLEM = { code: 'unavailable', retryable: true, side_effects: 'none' };

test('known and unknown reasons are kept, also after retries', () => {
  for (const reason of [...REASONS, 'newer']) {
    const error = errorFromProblem({ ...PROBLEM, reason });
    assert.ok(error);
    assert.deepEqual([error.reason, error.retryable], [reason, true]);
    assert.equal(withSideEffects(error, 'possible').reason, reason);
  }
});

test('a missing or invalid reason is undefined', () => {
  for (const reason of [undefined, null, 7]) {
    const error = errorFromProblem({ ...PROBLEM, reason });
    assert.deepEqual([error?.code, error?.reason], ['unavailable', undefined]);
  }
});
