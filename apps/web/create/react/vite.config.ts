import react from "@vitejs/plugin-react";
import { defineConfig } from "vite";

export default defineConfig({
  plugins: [react()],
  build: { chunkSizeWarningLimit: 1000 },
  resolve: {
    // src/journal.ts loads Automerge's WebAssembly, also for libraries such as editors' bindings.
    alias: [{ find: /^@automerge\/automerge(-repo)?$/, replacement: "$&/slim" }],
  },
  server: {
    // For `npx vite` with `aether app run . --proxy http://127.0.0.1:5173`. dev.js picks another.
    host: "127.0.0.1",
    port: 5173,
    strictPort: true,
    // Guests reach this server, and `.aether` has the node's keys. The others are Vite's defaults.
    fs: { deny: ["**/.aether/**", ".env", ".env.*", "*.{crt,pem}", "**/.git/**"] },
    watch: { ignored: ["**/.aether/**"] },
  },
});
