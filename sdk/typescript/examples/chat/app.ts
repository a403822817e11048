import type { Carnax } from 'carnax';

import { PAGE } from './page.js';

/** The routes of a chat whose answers survive a reload of the page. Functions and frameworks call such a handler. */
export async function createApp(
  carnax: Carnax,
  model: () => ReadableStream<string>,
): Promise<(request: Request) => Promise<Response>> {
  await carnax.topic('chats').declare({ partitions: 4, config: { 'retention.ms': 259_200_000 } });
  // The stream of the last answer. An application keeps it in its database, with the chat.
  let active: string | undefined;

  return async request => {
    switch (`${request.method} ${new URL(request.url).pathname}`) {
      case 'GET /':
        return new Response(PAGE, { headers: { 'content-type': 'text/html; charset=utf-8' } });
      case 'POST /answer': {
        const stream = await carnax.beginStream<string>('chats', 'chat-1');
        active = stream.id;
        // Goes on when the page is closed. Functions pass the promise to `waitUntil` or `after`.
        model().pipeTo(stream.writable()).catch(console.error);
        return new Response(null, { status: 202 });
      }
      case 'GET /answer':
        return active ? carnax.stream(active).respond({ request }) : new Response(null, { status: 204 });
      default:
        return new Response('not found', { status: 404 });
    }
  };
}
