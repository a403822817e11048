export const PAGE = `<!doctype html>
<html lang="en">
<title>Chat</title>
<button id="ask">What is a log good for?</button>
<p id="answer"></p>
<p id="status" role="alert"></p>
<script>
  const output = document.getElementById('answer');
  const notice = document.getElementById('status');
  let events;
  // Gets the answer from its beginning, also while it is being written.
  function show() {
    events?.close();
    output.textContent = notice.textContent = '';
    events = new EventSource('/answer');
    events.onmessage = ({ data }) => {
      if (data !== '[DONE]') return output.append(JSON.parse(data));
      output.dataset.complete = 'true';
      events.close();
    };
    events.addEventListener('failed', () => {
      notice.textContent = 'The answer has failed.';
      events.close();
    });
  }
  document.getElementById('ask').onclick = async () => {
    await fetch('/answer', { method: 'POST' });
    show();
  };
  show();
</script>
</html>
`;
