<?php
define('DB_HOST', 'localhost:' . getenv('HOME') . '/database.sock');
define('DB_NAME', 'test');
define('DB_USER', 'test');
define('DB_PASSWORD', '');
$table_prefix = 'wp_';

define('WP_HTTP_BLOCK_EXTERNAL', true);
define('AUTOMATIC_UPDATER_DISABLED', true);
define('DISABLE_WP_CRON', true);

// It sends no mail.
function wp_mail() { return true; }

// Debian's own wp-config.php has this too.
if (($_SERVER['HTTP_X_FORWARDED_PROTO'] ?? '') === 'https') $_SERVER['HTTPS'] = 'on';

require_once ABSPATH . 'wp-settings.php';
