import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';

interface Manifest {
  name: string;
  version: string;
  engines: unknown;
  peerDependencies: unknown;
  peerDependenciesMeta: unknown;
  devDependencies: Record<string, string>;
}

const manifest = (path: string): Manifest =>
  JSON.parse(readFileSync(new URL(path, import.meta.url), 'utf8')) as Manifest;

test('the package in the root of the repository is this one', () => {
  const [own, root] = [manifest('../../package.json'), manifest('../../../../package.json')];
  assert.deepEqual([root.name, root.version, root.engines], [own.name, own.version, own.engines]);
  assert.deepEqual(
    [root.peerDependencies, root.peerDependenciesMeta],
    [own.peerDependencies, own.peerDependenciesMeta],
  );
  assert.deepEqual({ ...own.devDependencies, ...root.devDependencies }, own.devDependencies);
});
