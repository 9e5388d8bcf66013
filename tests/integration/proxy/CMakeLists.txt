mainstay_script_test(proxies proxy_test.py)
